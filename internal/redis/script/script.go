// SPDX-License-Identifier: Apache-2.0

package script

import (
	"crypto/sha1" // the Redis protocol identifies scripts by it; it protects nothing
	"encoding/hex"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/redis/wire"
)

// Limits of a script.
const (
	MaxText   = 1 << 20  // bytes of a script's source
	MaxString = 64 << 20 // bytes of a string that a script builds
)

// The names that Redis gives the code of a script and of a library in error messages.
const (
	chunkName        = "user_script"
	libraryChunkName = "user_function"
)

// slotSize is the size in bytes of one slot in a table's array part.
const slotSize = 32

// A Script is a compiled script, or one function of a Library.
type Script struct {
	Sum   string // the SHA-1 of the source, as used by EVALSHA, or the name of the function
	Bytes int    // the estimated memory of the compiled script
	Flags
	proto         *prototype
	returnedSeeds seedStack

	library *Library // nil unless this is a function
	index   int      // the function's position in the order of registration
}

func (s *Script) chunkName() string {
	if s.library != nil {
		return libraryChunkName
	}
	return chunkName
}

// Sum returns the SHA-1 of a script's source in hexadecimal, which identifies the script in
// EVALSHA.
func Sum(text []byte) string {
	h := sha1.Sum(text)
	return hex.EncodeToString(h[:])
}

// A Host runs the commands that a script calls. Its methods are called in the script's goroutine.
type Host interface {
	// Call runs a command and returns its encoded reply, in the protocol version that Run.RESP3
	// reports. The reply is valid until the next call. Call must not keep args or modify its bytes.
	Call(args [][]byte) []byte
	// Allows reports whether the client's ACL rules allow a command. valid is false if the command
	// is unknown or has the wrong number of arguments.
	Allows(args [][]byte) (allowed, valid bool)
	Log(level int, text string)
	// NoteUndetermined is called before the script gets a value that another run with the same keys
	// and arguments would not get: a random number, a time or a memory address.
	NoteUndetermined()
	// UseVariables is called before a function that can reach changeable variables of its library.
	// An error aborts the run. Otherwise no other transaction may use the variables until the host
	// has called atEnd, which undoes the changes unless keep is true. The variables return to their
	// loaded values whenever epoch changes.
	UseVariables(atEnd func(keep bool)) (epoch uint64, err error)
	// Poll is called every few milliseconds once the script has become slow. It returns how many
	// bytes the host holds for the script; the host limits that memory separately.
	Poll(took time.Duration) (held int)
}

// A Run is one execution of a script. Prepare does all the work that can be done in advance, so
// that only Do has to be atomic with respect to other commands.
type Run struct {
	Heap Heap // limits the run's memory; may be set after Prepare

	s      *Script
	host   Host
	state  *state       // nil after Do
	out    *wire.Writer // the writer that was passed to Do
	resp3  bool         // the script has selected RESP3 with redis.setresp
	random generator
	// the arguments of a function; a script has them in KEYS and ARGV instead
	keys, argv value

	// refusal is the error of the limit that the script exceeded. It is kept even if the script
	// caught the error.
	refusal   error
	cancelled atomic.Pointer[error] // the reason passed to Cancel
}

// Prepare sets up r for one run of a script. A Run may be reused after Do has returned, provided
// that Cancel can no longer be called for the earlier run.
func (r *Run) Prepare(s *Script, host Host, keys, argv [][]byte) *Run {
	pool := &states
	if s.library != nil {
		pool = &s.library.states
	}
	l := pool.Get().(*state)
	*r = Run{s: s, host: host, state: l}
	l.run = r
	if s.library != nil {
		r.keys, r.argv = l.listOf(keys), l.listOf(argv)
		return r
	}
	l.setArguments("KEYS", keys)
	l.setArguments("ARGV", argv)
	return r
}

// Cancel makes the script abort soon with the given error. It may be called concurrently.
func (r *Run) Cancel(why error) { r.cancelled.Store(&why) }

// Do runs the script, and writes its result or error to w. A timeLimit of 0 means no limit. Call Do
// once per Prepare.
func (r *Run) Do(w *wire.Writer, timeLimit time.Duration) {
	l := r.state
	l.meter.start(timeLimit)
	var thrown *luaError
	if r.s.library != nil {
		thrown = r.callFunction()
	} else {
		thrown = l.protect(l.newClosure(r.s.proto), 0)
	}
	// Writing the result can exceed a limit too. In that case, drop the partial reply.
	if thrown == nil {
		from := len(w.B)
		r.out = w
		thrown = l.protect(writeResult, 0)
		if thrown != nil {
			w.B = w.B[:from]
		}
	}
	// An abort takes precedence over an ordinary Lua error, and is recorded for Refusal.
	switch limit, overLimit := l.meter.abortErr.(wire.LimitError); {
	case l.meter.abortErr == errResult:
		r.refusal = errResult
		w.Error("ERR " + errResult.Error())
	case overLimit: // keep the error code, which clients act on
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

// Refusal returns the error that aborted the run, or that a limit of Lateral raised even if the
// script caught it. It returns nil if the script succeeded, or failed only with an ordinary Lua or
// Redis error.
func (r *Run) Refusal() error { return r.refusal }

// errorReply returns the error reply for a script that ended with an uncaught Lua error.
func (r *Run) errorReply(thrown *luaError) string {
	text := thrown.text() + " script: " + r.s.Sum
	if thrown.line > 0 {
		text += fmt.Sprintf(", on @%s:%d.", r.s.chunkName(), thrown.line)
	}
	return text
}

// text returns the error's message, starting with a Redis error code.
func (thrown *luaError) text() string {
	text := "ERR " + describe(thrown.value)
	if t := thrown.value.table(); t != nil { // raised by redis.call, or by error{err=…}
		text, _ = textOf(t.field("err"))
	}
	if text == "" {
		text = "ERR unknown error"
	}
	return text
}
