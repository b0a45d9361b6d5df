package main

import "github.com/anishathalye/porcupine"

// absent is the version of a key without a record.
const absent int64 = -1

// register is the state of a key: the offset and the ID of its last record.
type register struct{ version, id int64 }

// step is an operation on one key, with its result. Each field is optional.
type step struct {
	version  *int64 // the version that was read, expected or reported in a conflict
	rejected *int64 // the version that a conflicting append expected
	id       *int64 // the record that was read
	written  *register
}

var model = porcupine.Model{
	Init: func() any { return register{absent, absent} },
	Step: func(state, input, _ any) (bool, any) {
		current, s := state.(register), input.(step)
		ok := (s.version == nil || *s.version == current.version) &&
			(s.rejected == nil || *s.rejected != current.version) &&
			(s.id == nil || *s.id == current.id)
		if s.written == nil {
			return ok, current
		}
		return ok && s.written.version > current.version, *s.written
	},
}
