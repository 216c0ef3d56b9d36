// SPDX-License-Identifier: Apache-2.0

// Package commands runs the writes of Go programs and of the HTTP API in the order: it is the service
// replication.Commands.
//
// A request is the name of a region, as a text, and a command of package commandcodec. The reply is an
// outcome of that package.
package commands

import (
	"cmp"
	"context"
	"errors"

	"lateral/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Region is this member's copy of an ordered region.
type Region interface {
	Name() string
	LoadedNow() bool
	// Awaits reports whether a forwarded write waits for more than its commit, such as a remote tier. AwaitWrites
	// is that wait.
	Awaits() bool
	AwaitWrites(ctx context.Context) error
	// Delay precedes a forwarded write. It returns the wait for a backing tier, or nil.
	Delay() func()
	// Generation is that of cache.Command.SeenGeneration.
	Generation(key string) uint64
	// Prepare precedes a forwarded write. It postpones one that would wait for a tier under the gate.
	Prepare(request *replication.Request, c *cache.Command) (postponed bool, err error)
	// Read answers a read as it would for a caller on this member.
	Read(ctx context.Context, c cache.Command) (cache.Reply, error)
	// DoHere carries out a command on the copy, and waits for no other member.
	DoHere(ctx context.Context, c cache.Command) (cache.Reply, error)
}

// ErrUnfetched is the error of a Get in Region.DoHere that would wait for a tier. The write has had no effect.
var ErrUnfetched = errors.New("the key has yet to be read from the tier")

// Write has the primary carry out a command, and returns when it is committed.
func Write(ctx context.Context, o *replication.Replicator, r Region, c *cache.Command) (rep cache.Reply, err error) {
	if o.LacksReplicas() {
		return rep, replication.ErrNoReplicas
	}
	term := o.Executor.Enter()
	if term == nil {
		return Forward(ctx, o, r.Name(), c)
	}
	rep, err = runUnderCommandLock(ctx, o, r, *c)
	o.Executor.Leave()
	if err != nil {
		return rep, err
	}
	if err := term.Await(ctx); err != nil {
		return rep, err
	}
	return rep, o.ConfirmReplicas()
}

func runUnderCommandLock(ctx context.Context, o *replication.Replicator, r Region, c cache.Command) (cache.Reply, error) {
	commandLock := o.CommandLock()
	single := c.Op != cache.Take && c.Value.Form != cache.FormCollection // a large collection is several changes
	if single {
		commandLock.RLock()
		defer commandLock.RUnlock()
		return run(ctx, r, c)
	}
	commandLock.Lock()
	defer commandLock.Unlock()
	o.Executor.Begin()
	defer o.Executor.End()
	return run(ctx, r, c)
}

// run carries out a write on the primary, under the gate. A take needs no votes there.
func run(ctx context.Context, r Region, c cache.Command) (cache.Reply, error) {
	c.Acks = cache.NoAcks
	if c.Op != cache.Take {
		return doWithTiers(ctx, r, c)
	}
	got, err := r.DoHere(ctx, cache.Command{Op: cache.Get, Key: c.Key, Origin: cache.FromDisk})
	if err != nil || !got.Found {
		return cache.Reply{}, err
	}
	if collection.IsOversized(&got.Element.Value) {
		return cache.Reply{}, collection.ErrOversized
	}
	_, err = r.DoHere(ctx, cache.Command{Op: cache.Remove, Key: c.Key, Caller: c.Caller, Acks: cache.NoAcks})
	return cache.Reply{Found: err == nil, Element: got.Element, Stamp: got.Element.Stamp}, err
}

// Depends reports whether the outcome of a write depends on what its key holds.
func Depends(c *cache.Command) bool {
	return c.Seen != nil || c.Op == cache.Expire || c.Op == cache.Take || c.Op == cache.PutIfAbsent
}

// doWithTiers tests the condition of a write against the tiers too, since a key that its caller has seen in memory
// may be in a tier here.
func doWithTiers(ctx context.Context, r Region, c cache.Command) (cache.Reply, error) {
	if !Depends(&c) || c.SeenGeneration != 0 || r.Generation(c.Key) == 0 {
		return r.DoHere(ctx, c)
	}
	for ctx.Err() == nil {
		write := c
		write.SeenGeneration = r.Generation(c.Key)
		got, err := r.DoHere(ctx, cache.Command{Op: cache.Get, Key: c.Key, Origin: cache.FromDisk})
		e := &got.Element
		switch {
		case err != nil:
			return cache.Reply{}, err
		case c.Seen != nil && *c.Seen != e.Stamp:
			return cache.Reply{Conflict: true, Found: got.Found, Element: *e, Stamp: e.Stamp}, nil
		case c.Op == cache.PutIfAbsent && got.Found:
			return cache.Reply{Found: true, Element: *e, Stamp: e.Stamp}, nil
		case c.Op == cache.Expire:
			write.SeenAttr = cmp.Or(c.SeenAttr, e.Attr)
			write.Value, write.Stamp, write.Accessed = e.Value, e.Stamp, e.Accessed
		}
		write.Seen = &e.Stamp
		rep, err := r.DoHere(ctx, write)
		if !rep.Conflict || r.Generation(c.Key) == write.SeenGeneration {
			return rep, err
		}
	}
	return cache.Reply{}, context.Cause(ctx)
}

// Forward sends a command to the primary, which may be a read.
func Forward(ctx context.Context, o *replication.Replicator, region string, c *cache.Command) (cache.Reply, error) {
	if collection.IsOversized(&c.Value) {
		return cache.Reply{}, collection.ErrOversized
	}
	request := commandcodec.AppendCommand(valuecodec.AppendText(nil, region), c)
	reply, err := o.Calls.Do(ctx, replication.Commands, request)
	if errors.Is(err, replication.ErrWithdrawn) {
		return cache.Reply{}, context.Cause(ctx)
	}
	if err == nil {
		reply, err = wireErrors.Split(reply)
	}
	if err != nil {
		return cache.Reply{}, err
	}
	return commandcodec.DecodeReply(string(reply))
}

// wireErrors keep their identity on the way from the primary. Wire numbers: only append.
var wireErrors = commandcodec.Errors{cache.ErrMemory, cache.ErrFull, cache.ErrTooLarge, cache.ErrKey, cache.ErrClosed,
	cache.ErrNotReplicated, cache.ErrLoading, cache.ErrNoMajority}

// Serve handles a request on the primary. find returns this member's copy of a region, or nil.
func Serve(ctx context.Context, o *replication.Replicator, request *replication.Request, find func(name string) Region) {
	in := valuecodec.Reader{Rest: string(request.Payload)}
	name := in.Text()
	c, err := commandcodec.DecodeCommand(in.Rest)
	if in.Bad != "" || err != nil {
		request.Decline()
		return
	}
	switch r := find(name); {
	case r == nil:
		request.Decline()
	case !r.LoadedNow():
		request.Defer()
	case !store.Writes(c.Op): // it may wait for a tier
		request.ReadAfter(func() ([]byte, bool) { return serveRead(ctx, o, r, c) })
	case o.LacksReplicas():
		request.Answer(encodeOutcome(cache.Reply{}, replication.ErrNoReplicas))
	default:
		serveWrite(ctx, request, r, c)
	}
}

// serveRead leaves a read to the next primary if it has failed on one that has ended meanwhile.
func serveRead(ctx context.Context, o *replication.Replicator, r Region, c cache.Command) (reply []byte, final bool) {
	rep, err := r.Read(ctx, c)
	ended := ctx.Err() != nil || !o.Acts()
	return encodeOutcome(rep, err), err == nil || !ended
}

func serveWrite(ctx context.Context, request *replication.Request, r Region, c cache.Command) {
	postponed, err := r.Prepare(request, &c)
	if postponed {
		return
	}
	delay := r.Delay()
	var rep cache.Reply
	if err == nil {
		rep, err = run(ctx, r, c)
	}
	if err == ErrUnfetched {
		request.Defer()
		return
	}
	request.NeedsReplicas = err == nil
	if err != nil || !r.Awaits() {
		request.AnswerDelayed(encodeOutcome(rep, err), delay)
		return
	}
	request.AnswerAfter(func() []byte { return encodeOutcome(rep, r.AwaitWrites(ctx)) })
}

func encodeOutcome(rep cache.Reply, err error) []byte {
	if collection.IsOversized(&rep.Element.Value) {
		return wireErrors.Join(nil, collection.ErrOversized)
	}
	return wireErrors.Join(commandcodec.EncodeReply(&rep), err)
}
