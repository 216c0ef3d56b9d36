// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// ErrNotRun is returned for an attempt that had no effect and can be repeated.
var ErrNotRun = errors.New("the request was not run")

// A Conn is the connection of a client. This package only passes it to the Target.
type Conn any

// A Target carries a Sender's requests to the primary, which may be this host. It also defines how
// commands block and fail there. Its methods may be called concurrently.
//
// After cache.ErrInDoubt, a call may or may not have had an effect.
type Target interface {
	// Call sends a request and waits for the reply. It retains request, and the caller must not
	// modify the reply. Call may fail with ErrNotRun.
	Call(ctx context.Context, request []byte) (reply []byte, err error)
	// Repeat sends a request again after ErrNotRun, and waits until it can run. If the second
	// context is cancelled or the client disconnects, Repeat withdraws the request and fails with
	// ErrNotRun, unless it has run.
	Repeat(ctx, wanted context.Context, client Conn, request []byte) (reply []byte, err error)
	// Submit queues one attempt at a call, to be sent with the next Flush, and does not block.
	// request must come from borrow.Take, and Submit may return it to that pool. done is called
	// once, on any goroutine, with the arguments for Result.
	Submit(request []byte, done func(raw []byte, err error))
	// SubmitParked queues the request of a ParkedCall for the next Flush, and does not block. The
	// arguments for Result are passed to offer, on any goroutine. If offer does not take them, the
	// returned function returns the result.
	SubmitParked(client Conn, request []byte, offer func(raw []byte, err error) (taken bool)) ParkedResult
	Flush()
	// Result converts the arguments of Submit's done function to what Call would have returned, or
	// to ErrNotRun.
	Result(raw []byte, err error) ([]byte, error)

	// AppendSettings appends the session state that Scope.Configure needs on the primary.
	AppendSettings(b []byte, ks *keyspace.Session) []byte
	// Block waits until a blocking command has a result or its wait is cancelled, and writes the
	// reply.
	Block(s *Sender, cmd *command.Command, args [][]byte, timeout time.Duration)
	// Fail answers a unit whose call failed with err.
	Fail(s *Sender, u Unit, err error)
}
