package main

import (
	"encoding/json"
	"fmt"
	"math"

	"github.com/anishathalye/porcupine"
)

// history mirrors chaos-tests/src/key_workload/history.rs.
type history struct {
	Partitions []struct {
		Operations []operation
		Log        map[int64]entry
	}
}

type operation struct {
	Start, End int64
	Read       *page
	Write      *write
}

type entry struct {
	ID  int64
	Key string
}

type page struct {
	Key     string
	Version *int64
	Records []struct {
		Offset int64
		Entry  entry
	}
}

type write struct {
	Entries    []entry
	Conditions map[string]*int64
	Outcome    string
	Offset     int64  // of Written
	Key        string // of KeyConflict
	Version    *int64 // of KeyConflict
}

type operationsByKey map[string][]porcupine.Operation

// parse splits a history by key. The topic must not be compacted.
func parse(data []byte) (operationsByKey, error) {
	var h history
	if err := json.Unmarshal(data, &h); err != nil {
		return nil, err
	}
	keys := operationsByKey{}
	for _, partition := range h.Partitions {
		offsetsByID := map[int64]int64{}
		for offset, e := range partition.Log {
			offsetsByID[e.ID] = offset
		}
		for _, op := range partition.Operations {
			if err := keys.add(op, offsetsByID); err != nil {
				return nil, err
			}
		}
	}
	return keys, nil
}

func (keys operationsByKey) add(op operation, offsetsByID map[int64]int64) error {
	steps := map[string]step{}
	switch w := op.Write; {
	case op.Read != nil:
		steps[op.Read.Key] = op.Read.step()
	case w == nil || len(w.Entries) == 0:
		return fmt.Errorf("operation %d neither reads nor writes", op.Start)
	case w.Outcome == "Written":
		steps = w.steps(w.Offset)
	case w.Outcome == "KeyConflict":
		steps[w.Key] = step{version: orAbsent(w.Version), rejected: orAbsent(w.Conditions[w.Key])}
	case w.Outcome == "Unknown":
		// The log shows whether it took effect, which may have been after the client gave up.
		if offset, ok := offsetsByID[w.Entries[0].ID]; ok {
			steps, op.End = w.steps(offset), math.MaxInt64
		}
	case w.Outcome != "Failed" && w.Outcome != "EndConflict":
		return fmt.Errorf("operation %d has the invalid outcome %q", op.Start, w.Outcome)
	}
	for key, s := range steps {
		keys[key] = append(keys[key], porcupine.Operation{Input: s, Call: op.Start, Return: op.End})
	}
	return nil
}

func (p *page) step() step {
	s := step{version: orAbsent(p.Version)}
	for _, record := range p.Records {
		if record.Offset == *s.version {
			s.id = &record.Entry.ID
		}
	}
	return s
}

// steps returns the effect on each key of a write that was applied at base.
func (w *write) steps(base int64) map[string]step {
	steps := map[string]step{}
	for key, version := range w.Conditions {
		steps[key] = step{version: orAbsent(version)}
	}
	for i, e := range w.Entries {
		steps[e.Key] = step{version: steps[e.Key].version, written: &register{base + int64(i), e.ID}}
	}
	return steps
}

func orAbsent(version *int64) *int64 {
	if version == nil {
		none := absent
		return &none
	}
	return version
}
