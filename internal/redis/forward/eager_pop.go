// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"slices"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A blocking pop on a backlog does not wait, so preparing its client for a wait would be wasted
// work. Such an eager pop is submitted from the client's event loop, like any other write.
//
// The executing host gets the same request as from Park, and may still keep it waiting, because
// another worker took the last item. The event loop then calls AwaitPop, which continues as Park
// would have: it applies the timeout, and withdraws the request if the client hangs up.

// An eagerPop is a blocking pop that is the only pending command of a Sender.
type eagerPop struct {
	parkedRead
	cmd    *command.Command
	result ParkedResult // set by SubmitPop
}

// AddPop adds a blocking pop as the only pending command, if it will probably find an item. The
// caller must add nothing else until the pop is answered. It either calls SubmitPop, or calls Flush,
// which runs the pop with Target.Block.
//
// hasKeys is false if this host has no copy of the keys to look at. The pop is then always added.
func (s *Sender) AddPop(target Target, cmd *command.Command, args [][]byte, hasKeys bool) (added bool) {
	if s.Pending() || s.Refuses(target) || !cmd.Has(command.Write) {
		return false
	}
	read, blocks := s.ParseBlockingRead(cmd, args)
	if !blocks || (hasKeys && !s.seesItem(&read)) {
		return false
	}
	s.pop = &eagerPop{parkedRead: parkedRead{args: args, timeout: read.Timeout}, cmd: cmd}
	s.singles = append(s.singles, s.prepare(cmd, args))
	s.addUnit(target, Unit{Commands: s.singles[:1:1]}, 0)
	return true
}

// seesItem reports whether this host's copy of the data has something for a blocking read. The copy
// may be outdated.
func (s *Sender) seesItem(read *keyspace.Read) bool {
	ks := s.runner.Session
	return slices.ContainsFunc(read.Keys, func(name []byte) bool {
		key := ks.Key(name)
		e, found := key.Region.Get(ks.Now(), key.Name)
		return read.Due(&e, found)
	})
}

// HasPop reports whether the pending command comes from AddPop. The Sender may be nil.
func (s *Sender) HasPop() bool { return s != nil && s.pop != nil }

// SubmitPop queues the pending pop to be sent with the next Flush of its Target. If offer takes the
// result, the caller passes it to TryAnswer or Answer. To refuse the result, offer returns false,
// and the caller must call AwaitPop.
func (s *Sender) SubmitPop(offer func(raw []byte, err error) (taken bool)) {
	// Once the request is queued, another goroutine may answer it and reset the Sender.
	pop, request := s.pop, s.encode(s.target, s.units, newBuffer)
	pop.sentAt = time.Now()
	pop.result = s.target.SubmitParked(s.client.Conn(), request, offer)
}

// AwaitPop blocks until a submitted pop has a result or its wait is cancelled, and answers it.
func (s *Sender) AwaitPop() {
	s.runner.Session.MayWait()
	pop := s.pop
	if pop.timeout > 0 {
		pop.timeout = max(pop.timeout-time.Since(pop.sentAt), 1)
	}
	s.awaitParked(s.target, s.units, &pop.parkedRead, pop.result)
	s.reset()
}
