// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"slices"
	"sync"

	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A Decoded is a request whose next units have been read, and their commands looked up and checked for their
// number of words. That needs no lock. The units refer to the request.
type Decoded struct {
	table    *command.Table
	settings string
	rest     valuecodec.Reader
	reader   unitReader
}

var decodedPool = sync.Pool{New: func() any { return new(Decoded) }}

// Decode reads the first units of a request. It may be called concurrently. Executor.Run takes the result, once.
func Decode(table *command.Table, request string) *Decoded {
	d := decodedPool.Get().(*Decoded)
	d.table, d.rest = table, valuecodec.Reader{Rest: request}
	d.settings = d.rest.Text()
	d.next()
	return d
}

// OnlyReads reports whether a request is well-formed, and has no command that may write or publish.
func OnlyReads(table *command.Table, request string) bool {
	mayWrite := func(args [][]byte) bool {
		cmd := table.LookupValid(args)
		return cmd == nil || cmd.Replicates()
	}
	d := Decode(table, request)
	defer d.release()
	for ; d.rest.Bad == ""; d.next() {
		if slices.ContainsFunc(d.reader.commands, mayWrite) {
			return false
		}
		if d.rest.Rest == "" {
			return true
		}
	}
	return false
}

// next replaces the units by those that follow.
func (d *Decoded) next() {
	var row *command.Command // a pipeline often repeats a command
	units := d.reader.read(&d.rest)
	for i := range units {
		u := &units[i]
		if u.Multi || len(u.Commands) != 1 || len(u.Watched) > 0 {
			continue
		}
		if args := u.Commands[0]; row == nil || !row.Takes(len(args)) || !wire.IsWord(args[0], row.Name) {
			row = d.table.LookupValid(args)
		}
		u.Single = row
	}
}

// release allows the reuse of the units.
func (d *Decoded) release() {
	d.reader.reset()
	*d = Decoded{reader: d.reader}
	decodedPool.Put(d)
}
