// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// NewTarget returns the forward.Target for all ordered regions.
func NewTarget(o *replication.Replicator) forward.Target { return primaryTarget{o} }

// A primaryTarget is the forward.Target that sends requests to whichever host is the primary.
type primaryTarget struct{ replicator *replication.Replicator }

// clientOf returns what the Replicator watches for a hang-up. conn may be nil.
func clientOf(conn forward.Conn) replication.Client {
	client, _ := conn.(replication.Client)
	return client
}

func (p primaryTarget) Call(ctx context.Context, request []byte) ([]byte, error) {
	return p.Result(p.replicator.Calls.Attempt(ctx, replication.RESP, request))
}

func (p primaryTarget) Repeat(ctx, wanted context.Context, client forward.Conn, request []byte) ([]byte, error) {
	if wanted.Err() != nil {
		return nil, forward.ErrNotRun
	}
	return p.Result(p.replicator.Calls.BlockFor(ctx, wanted, clientOf(client), replication.RESP, request))
}

func (p primaryTarget) Submit(request []byte, done func([]byte, error)) {
	p.replicator.Calls.Try(replication.RESP, request, done)
}

func (p primaryTarget) SubmitParked(client forward.Conn, request []byte, offer func([]byte, error) bool) forward.ParkedResult {
	call := p.replicator.Calls.SubmitParked(clientOf(client), replication.RESP, request, offer)
	return func(ctx, wait context.Context) ([]byte, error) { return p.Result(call.Await(ctx, wait)) }
}

func (p primaryTarget) Flush() { p.replicator.Calls.Flush() }

// FlushInLoop sends the queued requests from an event loop's goroutine. It implements
// eventloop.LoopFlusher.
func (p primaryTarget) FlushInLoop(resume func()) (relieved bool) {
	return p.replicator.FlushInLoop(resume)
}

func (primaryTarget) Result(reply []byte, err error) ([]byte, error) {
	if errors.Is(err, replication.ErrWithdrawn) {
		return nil, forward.ErrNotRun
	}
	if err == replication.ErrImporting {
		return nil, forward.ErrImporting
	}
	if lack, ok := err.(replication.NoMemoryError); ok {
		return nil, wire.NoWorkingMemory(lack.Bytes)
	}
	return reply, err
}

func (p primaryTarget) AppendSettings(b []byte, ks *keyspace.Session) []byte {
	b = binary.BigEndian.AppendUint64(b, ks.Keyspace().MapSum())
	b = binary.BigEndian.AppendUint64(b, ks.Caller())
	b = binary.AppendUvarint(b, uint64(ks.Database().Index))
	b = append(b, commandcodec.Flag(p.replicator.LacksReplicas()), commandcodec.Flag(p.replicator.LacksMemory()))
	return binary.AppendUvarint(b, uint64(hostAhead(ks)))
}

// hostAhead returns how many ms the clock used for TTLs is ahead of this host's clock. Any ordered
// region will do, because all regions share a clock.
func hostAhead(ks *keyspace.Session) int64 {
	for _, r := range ks.Keyspace().Regions() {
		if r.Ordered {
			return r.Ahead()
		}
	}
	return 0
}

// Block sends the command to the primary, where it waits in one queue with the blocked pops of all
// hosts.
func (p primaryTarget) Block(s *forward.Sender, cmd *command.Command, args [][]byte, timeout time.Duration) {
	s.Park(p, cmd, args, timeout, func(ctx, wait context.Context, client forward.Conn, request []byte) ([]byte, error) {
		if cmd.Has(command.ReadOnly) { // It takes no item, so it may run for a client that has gone.
			client = nil
		}
		reply, err := p.replicator.Calls.Park(ctx, wait, clientOf(client), replication.RESP, request)
		// A read-only command can safely run twice, so retry it if its outcome is unknown.
		for cmd.Has(command.ReadOnly) && errors.Is(err, cache.ErrInDoubt) && wait.Err() == nil {
			reply, err = p.replicator.Calls.Park(ctx, wait, clientOf(client), replication.RESP, request)
		}
		return p.Result(reply, err)
	})
}

// Fail answers a unit whose call failed. If the outcome is unknown, it closes the connection.
// Client libraries know that case from Redis failovers, and assume that the command may have run.
func (p primaryTarget) Fail(s *forward.Sender, u forward.Unit, err error) {
	if err == replication.ErrBusy {
		err = keyspace.ErrScriptBusy
	}
	_, noMemory := err.(wire.LimitError)
	if u.Multi && (noMemory || err == keyspace.ErrScriptBusy) {
		err = command.Aborted(err)
	}
	if errors.Is(err, cache.ErrLoading) {
		s.RefuseRest(p)
	}
	if errors.Is(err, cache.ErrInDoubt) {
		s.CloseInDoubt(err)
	} else {
		s.Refuse(err)
	}
}
