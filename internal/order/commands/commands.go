// SPDX-License-Identifier: Apache-2.0

// Package commands runs the writes of Go programs and of the HTTP API in the order: it is the service
// order.Commands.
//
// A request is the name of a region, as a text, and a command of package commandcodec. The reply is an
// outcome of that package.
package commands

import (
	"context"
	"errors"

	"lateral/cache"
	"lateral/internal/commandcodec"
	"lateral/internal/order"
	"lateral/internal/valuecodec"
)

// A Region is this member's copy of an ordered region.
type Region interface {
	Name() string
	LoadedNow() bool
	// WritesThrough reports whether a write waits for a remote tier.
	WritesThrough() bool
	// DoHere carries out a command on the copy, and waits for no other member.
	DoHere(ctx context.Context, c cache.Command) (cache.Reply, error)
}

// Write has the primary carry out a command, and returns when it is committed.
func Write(ctx context.Context, o *order.Order, r Region, c *cache.Command) (rep cache.Reply, err error) {
	term := o.Enter()
	bound := !commandcodec.CanEncode(c) || r.WritesThrough() // only the node that writes can wait for its tier
	if term == nil && bound {
		term, err = o.Acquire(ctx)
	}
	switch {
	case err != nil:
		return rep, err
	case term == nil:
		return forward(ctx, o, r.Name(), c)
	}
	rep, err = runUnderGate(ctx, o, r, *c)
	o.Leave()
	if err != nil {
		return rep, err
	}
	return rep, term.Await(ctx)
}

func runUnderGate(ctx context.Context, o *order.Order, r Region, c cache.Command) (cache.Reply, error) {
	gate := o.Gate()
	single := c.Op != cache.Take && c.Value.Form != cache.FormCollection // a large collection is several changes
	if single {
		gate.RLock()
		defer gate.RUnlock()
		return run(ctx, r, c)
	}
	gate.Lock()
	defer gate.Unlock()
	o.Begin()
	defer o.End()
	return run(ctx, r, c)
}

// run carries out a write on the primary, under the gate. A take needs no votes there.
func run(ctx context.Context, r Region, c cache.Command) (cache.Reply, error) {
	c.Acks = cache.NoAcks
	if c.Op != cache.Take {
		return r.DoHere(ctx, c)
	}
	got, err := r.DoHere(ctx, cache.Command{Op: cache.Get, Key: c.Key, Origin: cache.FromDisk})
	if err != nil || !got.Found {
		return cache.Reply{}, err
	}
	_, err = r.DoHere(ctx, cache.Command{Op: cache.Remove, Key: c.Key, Caller: c.Caller, Acks: cache.NoAcks})
	return cache.Reply{Found: err == nil, Element: got.Element, Stamp: got.Element.Stamp}, err
}

func forward(ctx context.Context, o *order.Order, region string, c *cache.Command) (cache.Reply, error) {
	request := commandcodec.AppendCommand(valuecodec.AppendText(nil, region), c)
	reply, err := o.Do(ctx, order.Commands, request)
	if errors.Is(err, order.ErrWithdrawn) {
		return cache.Reply{}, context.Cause(ctx)
	}
	if err == nil {
		reply, err = keptErrors.Split(reply)
	}
	if err != nil {
		return cache.Reply{}, err
	}
	return commandcodec.DecodeReply(string(reply))
}

// keptErrors keep their identity on the way from the primary. Wire numbers: only append.
var keptErrors = commandcodec.Errors{cache.ErrMemory, cache.ErrFull, cache.ErrTooLarge, cache.ErrKey, cache.ErrClosed}

// Serve handles a request on the primary. find returns the ordered region of a name, or nil if there is
// none or the operation is no write.
func Serve(ctx context.Context, request *order.Request, find func(name string, op cache.Op) Region) {
	in := valuecodec.Reader{Rest: string(request.Payload)}
	name := in.Text()
	c, err := commandcodec.DecodeCommand(in.Rest)
	if in.Bad != "" || err != nil {
		request.Decline()
		return
	}
	switch r := find(name, c.Op); {
	case r == nil:
		request.Decline()
	case !r.LoadedNow():
		request.Defer()
	default:
		rep, err := run(ctx, r, c)
		request.Answer(keptErrors.Join(commandcodec.EncodeReply(&rep), err))
	}
}
