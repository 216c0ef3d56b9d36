// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A Path leads to the member that runs some commands, which may be this one. Its methods may be called
// concurrently.
//
// A call that fails with cache.ErrNoMajority has had no effect; after cache.ErrInDoubt that is not known.
type Path interface {
	// Call has that member's executor handle a request, which it keeps. With slow, that does not happen
	// in a goroutine that others depend on. The reply must not be changed. It may fail with ErrNotRun.
	Call(ctx context.Context, request []byte, slow bool) (reply []byte, err error)
	// Submit is one attempt of Call without waiting. The request is of borrow.Take, may be returned there, and
	// leaves with the next Flush. done is called once, by any goroutine, with the arguments for Result.
	Submit(request []byte, slow bool, done func(raw []byte, err error))
	Flush()
	// Result returns what Call would, or ErrNotRun.
	Result(raw []byte, err error) ([]byte, error)
}

// ErrNotRun is the result of an attempt that has had no effect.
var ErrNotRun = errors.New("the request was not run")

// A Target is where a Sender sends commands, with the rules of its mode. Targets are comparable, and
// are shared by all clients.
type Target interface {
	Path

	// AppendSettings appends what Scope.Configure needs to know of a session.
	AppendSettings(b []byte, ks *keyspace.Session) []byte
	// WatchedName returns the name by which the Scope finds a watched key.
	WatchedName(key keyspace.Key) string
	// SharesScripts reports whether the Scope finds a script by its hash, and returns the unit if it lacks that.
	SharesScripts() bool
	// IsSlow reports whether a command makes a call slow.
	IsSlow(table *command.Table, args [][]byte) bool
	// NoteWrite records in a session which regions a request may change.
	NoteWrite(ks *keyspace.Session)
	// Count adds to the counters of reads.
	Count(hits, misses uint64)

	// Repeat follows a Call or a Result with ErrNotRun, and waits until the request can run. It may fail with ErrNotRun
	// once wanted has ended.
	Repeat(ctx, wanted context.Context, request []byte, slow bool) (reply []byte, err error)
	// BlocksAtOnce reports whether a command with the flag Blocking goes to Block, and not into a batch.
	BlocksAtOnce(s *Sender, cmd *command.Command, args [][]byte) (timeout time.Duration, blocks bool)
	// Block waits until a blocking command has an outcome or is given up, and answers it.
	Block(s *Sender, cmd *command.Command, args [][]byte, timeout time.Duration)
	// Fail answers a unit that has no outcome, and reports whether it has called Block for that.
	Fail(s *Sender, u Unit, err error) (waited bool)
}
