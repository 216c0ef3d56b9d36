// SPDX-License-Identifier: Apache-2.0

package script

import (
	"cmp"
	"context"
	"crypto/sha1" // the Redis protocol identifies scripts by it; it protects nothing
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"

	"lateral/internal/resp/wire"
)

// Limits of a script.
const (
	MaxText   = 1 << 20  // bytes of a script
	MaxString = 64 << 20 // bytes of a string that a script makes
)

// chunkName is how Redis names a script in errors.
const chunkName = "user_script"

// setLimits limits the memory that t[n] = v takes: gopher-lua allocates an array of n values.
// Entries above the limit are in a map.
var setLimits = sync.OnceFunc(func() { lua.MaxArrayIndex = 1 << 22 })

// slotSize is the size in bytes of one slot in a table's array part.
const slotSize = 16

// A Script is a compiled script.
type Script struct {
	Sum   string // its name for EVALSHA
	Bytes int    // estimated memory
	Flags
	proto   *lua.FunctionProto
	globals []global
}

// Sum is the name of a script for EVALSHA.
func Sum(text []byte) string {
	h := sha1.Sum(text)
	return hex.EncodeToString(h[:])
}

// A Host carries out the commands of a script, in the goroutine that runs it.
type Host interface {
	// Call carries out a command and returns its answer (see Run.RESP3), which is valid
	// until the next call.
	Call(args [][]byte) []byte
	// Allows reports whether the ACL rules of the client allow a command, if that is valid.
	Allows(args [][]byte) (allowed, valid bool)
	Log(level int, text string)
	// Poll is called every few milliseconds once the script is slow. It returns how many bytes the host holds for
	// the script, which have a limit of their own.
	Poll(took time.Duration) (held int)
}

// A Run is one execution of a script. Prepare does all that can be done in advance, so that
// only Do has to be atomic with other commands.
type Run struct {
	s      *Script
	host   Host
	meter  meter
	three  bool // see RESP3
	random generator

	refusal error // a limit that has raised an error, which the script may have caught

	states    []*lua.LState // by depth of protected calls; nil after Do
	depth     int           // protected calls in progress
	errorLine int           // where the error was raised that no protected call caught; 0 if unknown
}

// Prepare makes a state for one run of a script.
func (s *Script) Prepare(ctx context.Context, host Host, keys, argv [][]byte) *Run {
	r := &Run{s: s, host: host, random: generator(rand.Uint64())}
	r.meter.Context, r.meter.run = ctx, r
	r.meter.count(keys)
	r.meter.count(argv)
	setGlobals(r.state(0), s.globals, keys, argv)
	return r
}

// runOf returns the run that uses a state.
func runOf(l *lua.LState) *Run { return l.Context().(*meter).run }

// Cancel ends the script soon. It may be called concurrently.
func (r *Run) Cancel(why error) { r.meter.wanted.Store(&why) }

// Do runs the script for most time at most, or with 0 to its end, and writes what it returns. It is called once.
func (r *Run) Do(w *wire.Writer, most time.Duration) {
	r.meter.start(most, r.host.Poll)
	l := r.state(0)
	l.Push(baseFrame)
	l.Push(l.NewFunctionFromProto(r.s.proto))
	thrown := protect(l)
	switch {
	case r.meter.why != nil:
		w.Error(fmt.Sprintf("ERR Error running script (call to f_%s): %v", r.s.Sum, strings.TrimPrefix(r.meter.why.Error(), "ERR ")))
	case thrown != nil:
		w.Error(r.failed(thrown))
	default:
		from := len(w.B)
		left := min(MaxString, cmp.Or(w.Limit, MaxString))
		written := r.write(w, l.Get(1), 0, &left)
		if !written {
			w.B = w.B[:from]
			r.refusal = errResult
			w.Error("ERR " + errResult.Error())
		}
	}
	r.release()
}

// Refusal returns what has ended the run or failed a part of it, and would not have in Redis; or nil.
func (r *Run) Refusal() error { return cmp.Or(r.meter.why, r.refusal) }

// failed returns the reply for a script that ended with an error.
func (r *Run) failed(thrown lua.LValue) string {
	text := "ERR " + describe(thrown)
	if t, ok := thrown.(*lua.LTable); ok { // of redis.call, or error{err=…}
		text, _ = textOf(t.RawGetString("err"))
	}
	if text == "" {
		text = "ERR unknown error"
	}
	text += " script: " + r.s.Sum
	if r.errorLine > 0 {
		text += fmt.Sprintf(", on @%s:%d.", chunkName, r.errorLine)
	}
	return text
}
