package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

func cas(id int, expected, outcome string) string {
	return fmt.Sprintf(`"Write": {"entries": [{"id": %d, "key": "k"}], "conditions": {"k": %s}, "outcome": %s}`,
		id, expected, outcome)
}

func get(version, id int) string {
	return fmt.Sprintf(`"Read": {"key": "k", "version": %d, "records": [{"offset": %[1]d, "entry": {"id": %d}}]}`,
		version, id)
}

func expect(t *testing.T, keys operationsByKey, timeout time.Duration, want string) {
	t.Helper()
	got := "Ok"
	if _, err := check(keys, timeout); err != nil {
		got = err.Error()
	}
	if !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSequentialHistories(t *testing.T) {
	const written, conflict = `"Written", "offset": `, `"KeyConflict", "key": "k", "version": `
	first, second, unknown := cas(10, "null", written+"0"), cas(11, "0", written+"1"), cas(11, "0", `"Unknown"`)
	for name, test := range map[string]struct {
		calls []string
		want  string
	}{
		"valid":                {[]string{first, second, get(1, 11), cas(12, "0", conflict+"1")}, "Ok"},
		"late write":           {[]string{first, unknown, get(0, 10), get(1, 11)}, "Ok"},
		"stale read":           {[]string{first, second, get(0, 10)}, "Illegal"},
		"read goes back":       {[]string{first, unknown, get(1, 11), get(0, 10)}, "Illegal"},
		"wrong record":         {[]string{first, get(0, 11)}, "Illegal"},
		"lost update":          {[]string{first, second, cas(12, "0", written+"2")}, "Illegal"},
		"reused version":       {[]string{first, cas(11, "0", written+"0")}, "Illegal"},
		"uncommitted conflict": {[]string{first, cas(12, "0", conflict+"1")}, "Illegal"},
		"false conflict":       {[]string{first, cas(12, "0", conflict+"0")}, "Illegal"},
		"failed write is read": {[]string{first, cas(11, "0", `"Failed"`), get(1, 11)}, "Illegal"},
		"no operations":        {nil, "empty"},
	} {
		t.Run(name, func(t *testing.T) {
			var operations []string
			for i, call := range test.calls {
				operations = append(operations, fmt.Sprintf(`{"start": %d, "end": %d, %s}`, 2*i, 2*i+1, call))
			}
			keys, err := parse(fmt.Appendf(nil, `{"partitions": [{"operations": [%s], "log": {"1": {"id": 11}}}]}`,
				strings.Join(operations, ",")))
			if err != nil {
				t.Fatal(err)
			}
			expect(t, keys, time.Minute, test.want)
		})
	}
}

func TestTimeoutFails(t *testing.T) {
	// The search tries every subset of the concurrent operations before it rejects this read.
	operations := []porcupine.Operation{{Input: step{version: new(int64)}, Call: 2, Return: 3}}
	for range 64 {
		operations = append(operations, porcupine.Operation{Input: step{}, Call: 0, Return: 1})
	}
	expect(t, operationsByKey{"k": operations}, time.Millisecond, "Unknown")
}
