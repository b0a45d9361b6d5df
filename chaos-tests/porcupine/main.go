// Command porcupine checks that the keys.json of `ottla-chaos process --keys` is linearizable.
// It shares no code with the Rust checker.
package main

import (
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeoutPerKey = 2 * time.Minute

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: porcupine KEYS.json")
	}
	data, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	keys, err := parse(data)
	if err != nil {
		log.Fatal(err)
	}
	count, err := check(keys, timeoutPerKey)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d operations on %d keys are linearizable\n", count, len(keys))
}

// check returns the number of operations. A search that times out proves nothing, so it fails too.
func check(keys operationsByKey, timeout time.Duration) (int, error) {
	if len(keys) == 0 {
		return 0, errors.New("the history is empty")
	}
	count := 0
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if result := porcupine.CheckOperationsTimeout(model, keys[key], timeout); result != porcupine.Ok {
			return 0, fmt.Errorf("key %s: the result is %s", key, result)
		}
		count += len(keys[key])
	}
	return count, nil
}
