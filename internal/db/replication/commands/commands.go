// SPDX-License-Identifier: Apache-2.0

// Package commands replicates the writes of Go programs and of the HTTP API. It runs them on the
// primary, and implements the service replication.Commands for the hosts that forward them.
//
// A request is the name of a region, as a length-prefixed text, followed by a command in the format
// of package commandcodec. The reply is an outcome in the format of the same package.
package commands

import (
	"cmp"
	"context"
	"errors"

	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A Region is this host's copy of a replicated region.
type Region interface {
	Name() string
	LoadedNow() bool
	// IsRelaxed reports whether writes are acknowledged without a sync.
	IsRelaxed() bool
	// Confirms reports whether every reply must be independent of clocks; see
	// replication.Request.Confirm. Such a region has no tiers.
	Confirms() bool
	// Delay is called before a forwarded write. It returns a function that waits for the backing
	// tier before the reply is sent, or nil.
	Delay() func()
	// Generation returns the key's change counter, for cache.Command.SeenGeneration.
	Generation(key string) uint64
	// Prepare is called before a forwarded write. It postpones a write that would otherwise wait
	// for a tier while holding the command lock.
	Prepare(request *replication.Request, c *cache.Command) (postponed bool, err error)
	// Read answers a read as it would for a local caller.
	Read(ctx context.Context, c cache.Command) (cache.Reply, error)
	// DoHere runs a command on the local data, without waiting for other hosts.
	DoHere(ctx context.Context, c cache.Command) (cache.Reply, error)
}

// ErrUnfetched is returned by Region.DoHere for a Get that would have to wait for a tier. The write
// that needed the key has had no effect.
var ErrUnfetched = errors.New("the key has yet to be read from the tier")

// Write runs a command on the primary, forwarding it if necessary, and returns when it is
// committed.
func Write(ctx context.Context, o *replication.Replicator, r Region, c *cache.Command) (rep cache.Reply, err error) {
	if o.LacksReplicas() {
		return rep, replication.ErrNoReplicas
	}
	if err := o.CheckDisks(); err != nil {
		return rep, err
	}
	// The write may turn out to change nothing, and only a request can be confirmed.
	if r.Confirms() {
		return Forward(ctx, o, r.Name(), c)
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
	if err := term.AwaitAs(ctx, r.IsRelaxed()); err != nil {
		return rep, err
	}
	return rep, o.ConfirmReplicas()
}

func runUnderCommandLock(ctx context.Context, o *replication.Replicator, r Region, c cache.Command) (cache.Reply, error) {
	commandLock := o.CommandLock()
	// Take (a read followed by a removal) and a large collection (logged as several changes) must
	// appear atomic, so both need the exclusive lock and a group.
	single := c.Op != cache.Take && c.Value.Form != cache.FormCollection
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

// run performs a write on the primary. The caller holds the command lock, so a take is simply a
// read followed by a removal, and needs no agreement with other hosts.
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

// Depends reports whether the outcome of a write depends on the current value of its key.
func Depends(c *cache.Command) bool {
	return c.Seen != nil || c.Op == cache.Expire || c.Op == cache.Take || c.Op == cache.PutIfAbsent
}

// doWithTiers performs a write, and evaluates its condition against the tiers as well as memory. A
// key that the caller saw in memory on its own host may be only in a tier on this host.
func doWithTiers(ctx context.Context, r Region, c cache.Command) (cache.Reply, error) {
	if !Depends(&c) || c.SeenGeneration != 0 || r.Generation(c.Key) == 0 {
		return r.DoHere(ctx, c)
	}
	// Read the key, check the condition, and write on the condition that the key is unchanged.
	// Retry if the key's change counter (generation) has moved in between.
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

// Forward sends a command to the primary, and waits for the reply. The command may also be a read.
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

// wireErrors lists the errors that keep their identity when they are sent from the primary to the
// origin. Their positions are part of the wire format, so only append to the list.
var wireErrors = commandcodec.Errors{cache.ErrMemory, cache.ErrFull, cache.ErrTooLarge, cache.ErrKey, cache.ErrClosed,
	cache.ErrNotReplicated, cache.ErrLoading, cache.ErrNoMajority, cache.ErrDiskFault, journal.ErrNoStage}

// Serve handles a forwarded command on the primary. find returns this host's copy of a region, or
// nil.
func Serve(ctx context.Context, o *replication.Replicator, request *replication.Request, find func(name string) Region) {
	in := valuecodec.Reader{Rest: string(request.Payload)}
	name := in.Text()
	c, err := commandcodec.DecodeCommand(in.Rest)
	if in.Bad != "" || err != nil {
		request.Decline()
		return
	}
	r := find(name)
	if r == nil {
		request.Decline()
		return
	}
	if r.Confirms() {
		request.Confirm()
	}
	switch {
	case !r.LoadedNow():
		request.Defer()
	case !store.Writes(c.Op) && r.Confirms():
		request.Answer(encodeOutcome(r.DoHere(ctx, c)))
	case !store.Writes(c.Op):
		// A read may have to wait for a tier, so it runs outside the command lock. It also waits for
		// the commit of its own key.
		request.ReadsCommitted = true
		request.ReadAfter(func() ([]byte, bool) { return serveRead(ctx, o, r, c) })
	case o.LacksReplicas():
		request.Answer(encodeOutcome(cache.Reply{}, replication.ErrNoReplicas))
	case o.CheckDisks() != nil:
		request.Answer(encodeOutcome(cache.Reply{}, replication.ErrUnstorable))
	default:
		serveWrite(ctx, request, r, c)
	}
}

// serveRead answers a forwarded read. If the read failed and this host has stopped being the
// primary, it returns final == false, so that the sender retries on the next primary.
func serveRead(ctx context.Context, o *replication.Replicator, r Region, c cache.Command) (reply []byte, final bool) {
	rep, err := r.Read(ctx, c)
	ended := ctx.Err() != nil || !o.IsActivePrimary()
	return encodeOutcome(rep, err), err == nil || !ended
}

func serveWrite(ctx context.Context, request *replication.Request, r Region, c cache.Command) {
	postponed, err := r.Prepare(request, &c)
	if postponed {
		return
	}
	request.Relaxed = r.IsRelaxed()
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
	request.AnswerDelayed(encodeOutcome(rep, err), delay)
}

func encodeOutcome(rep cache.Reply, err error) []byte {
	if collection.IsOversized(&rep.Element.Value) {
		return wireErrors.Join(nil, collection.ErrOversized)
	}
	return wireErrors.Join(commandcodec.EncodeReply(&rep), err)
}
