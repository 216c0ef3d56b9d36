// SPDX-License-Identifier: Apache-2.0

package forward

import (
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

var decodeds = sync.Pool{New: func() any { return new(Decoded) }}

// Decode reads the first units of a request. It may be called concurrently. Executor.Run takes the result, once.
func Decode(table *command.Table, request string) *Decoded {
	d := decodeds.Get().(*Decoded)
	d.table, d.rest = table, valuecodec.Reader{Rest: request}
	d.settings = d.rest.Text()
	d.next()
	return d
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
	decodeds.Put(d)
}
