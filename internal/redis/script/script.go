// SPDX-License-Identifier: Apache-2.0

package script

import (
	"crypto/sha1" // the Redis protocol identifies scripts by it; it protects nothing
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/redis/wire"
)

// Limits of a script.
const (
	MaxText   = 1 << 20  // bytes of a script
	MaxString = 64 << 20 // bytes of a string that a script makes
)

// chunkName is how Redis names a script in errors.
const chunkName = "user_script"

// slotSize is the size in bytes of one slot in a table's array part.
const slotSize = 32

// A Script is a compiled script.
type Script struct {
	Sum   string // its name for EVALSHA
	Bytes int    // estimated memory
	Flags
	proto *prototype
}

// Sum is the name of a script for EVALSHA.
func Sum(text []byte) string {
	h := sha1.Sum(text)
	return hex.EncodeToString(h[:])
}

// A Host carries out the commands of a script, in the goroutine that runs it.
type Host interface {
	// Call carries out a command and returns its answer (see Run.RESP3), which is valid
	// until the next call. It must neither keep the slice args, nor change the bytes.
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
	Heap Heap // may be set after Prepare

	s      *Script
	host   Host
	state  *state       // nil after Do
	out    *wire.Writer // of Do
	resp3  bool         // see RESP3
	random rand48

	refusal   error                 // a limit that has raised an error, which the script may have caught
	cancelled atomic.Pointer[error] // why Cancel was called
}

// Prepare makes a state for one run of a script. The Run is new, or has been done and can be cancelled no longer.
func (r *Run) Prepare(s *Script, host Host, keys, argv [][]byte) *Run {
	l := states.Get().(*state)
	*r = Run{s: s, host: host, state: l, random: rand48(rand.Uint64())}
	l.run = r
	l.setArguments("KEYS", keys)
	l.setArguments("ARGV", argv)
	return r
}

// Cancel ends the script soon. It may be called concurrently.
func (r *Run) Cancel(why error) { r.cancelled.Store(&why) }

// Do runs the script for most time at most, or with 0 to its end, and writes what it returns. It is called once.
func (r *Run) Do(w *wire.Writer, most time.Duration) {
	l := r.state
	l.meter.start(most)
	thrown := l.protect(l.newClosure(r.s.proto), 0)
	if thrown == nil {
		from := len(w.B)
		r.out = w
		thrown = l.protect(writeResult, 0)
		if thrown != nil {
			w.B = w.B[:from]
		}
	}
	switch limit, overLimit := l.meter.abortErr.(wire.LimitError); {
	case l.meter.abortErr == errResult:
		r.refusal = errResult
		w.Error("ERR " + errResult.Error())
	case overLimit: // clients go by its code
		r.refusal = limit
		w.Error(string(limit))
	case l.meter.abortErr != nil:
		r.refusal = l.meter.abortErr
		w.Error(fmt.Sprintf("ERR Error running script (call to f_%s): %v", r.s.Sum, strings.TrimPrefix(l.meter.abortErr.Error(), "ERR ")))
	case thrown != nil:
		w.Error(r.errorReply(thrown))
	}
	r.state = nil
	l.release()
}

// Refusal returns what has ended the run or failed a part of it, and would not have in Redis; or nil.
func (r *Run) Refusal() error { return r.refusal }

// errorReply returns the reply for a script that ended with an error.
func (r *Run) errorReply(thrown *luaError) string {
	text := "ERR " + describe(thrown.value)
	if t := thrown.value.table(); t != nil { // of redis.call, or error{err=…}
		text, _ = textOf(t.field("err"))
	}
	if text == "" {
		text = "ERR unknown error"
	}
	text += " script: " + r.s.Sum
	if thrown.line > 0 {
		text += fmt.Sprintf(", on @%s:%d.", chunkName, thrown.line)
	}
	return text
}
