// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"slices"
	"sync"

	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A Decoded is a request whose next batch of units has been decoded, with their commands looked up
// and their argument counts checked. This work needs no lock, so it can be done in advance. The
// units point into the request.
type Decoded struct {
	table    *command.Table
	settings string
	rest     valuecodec.Reader
	reader   unitReader
}

var decodedPool = sync.Pool{New: func() any { return new(Decoded) }}

// Decode decodes the first batch of units of a request. It may be called concurrently. The result
// can be passed to Executor.Run once.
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

// next replaces the decoded units with the next batch.
func (d *Decoded) next() {
	var row *command.Command // a pipeline often repeats a command
	units := d.reader.read(&d.rest)
	for i := range units {
		u := &units[i]
		if u.Multi || len(u.Commands) != 1 || len(u.Watched) > 0 {
			continue
		}
		if args := u.Commands[0]; row == nil || !row.AcceptsArgCount(len(args)) || !wire.IsWord(args[0], row.Name) {
			row = d.table.LookupValid(args)
		}
		u.Single = row
	}
}

// release returns d to the pool. Its units must not be used afterwards.
func (d *Decoded) release() {
	d.reader.reset()
	*d = Decoded{reader: d.reader}
	decodedPool.Put(d)
}
