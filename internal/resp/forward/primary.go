// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/order"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/wire"
	"lateral/internal/valuecodec"
)

// A Place says on which member a request runs, as far as ordered regions decide that.
type Place uint8

// The places.
const (
	Anywhere  Place = iota // it writes to no ordered region
	OnPrimary              // it is forwarded unless this member is the primary
	AsPrimary              // it needs this member too, which has to become the primary
)

// A footprint is what decides the Place of a request.
type footprint struct {
	writes bool // to an ordered region
	bound  bool // to this member, by a region of another mode, a wait for its tier, or its connection
}

func (f *footprint) place() Place {
	switch {
	case !f.writes:
		return Anywhere
	case f.bound:
		return AsPrimary
	}
	return OnPrimary
}

func (f *footprint) add(ks *keyspace.Session, cmd *command.Command, args [][]byte) {
	if !cmd.TouchesData() {
		f.bound = f.bound || cmd.Has(command.Connection)
		return
	}
	note := func(r *keyspace.Region) {
		f.writes = f.writes || (r.Ordered && cmd.Has(command.Write))
		f.bound = f.bound || !r.Ordered || r.WritesThrough()
	}
	db := ks.Database()
	if len(db.Regions) == 1 && !cmd.Has(command.OtherDatabases) {
		note(db.Base)
		return
	}
	if !cmd.Has(command.Script) {
		var room [4]*keyspace.Region
		for _, r := range cmd.Regions(room[:0], ks, args) {
			note(r)
		}
		return
	}
	// A script that reaches beyond the regions of its keys starts again, if it can.
	keyless := true
	for key := range cmd.Keys.In(args) {
		keyless = false
		note(ks.Key(key).Region)
	}
	if keyless {
		note(db.Base)
	}
}

// PlaceOf returns the place of a request.
func PlaceOf(ks *keyspace.Session, cmd *command.Command, args [][]byte) Place {
	if !cmd.Has(command.Write) {
		return Anywhere
	}
	var f footprint
	f.add(ks, cmd, args)
	return f.place()
}

// PlaceOfTransaction returns the place of a transaction that watches some keys.
func PlaceOfTransaction(ks *keyspace.Session, watched *keyspace.Watchlist, queued []command.Request) Place {
	var f footprint
	for key := range watched.All() {
		f.bound = f.bound || !key.Region.HasCommonVersions()
	}
	repeatable := command.Repeatable(queued)
	command.Preview(ks, queued, func(q command.Request) error {
		f.add(ks, q.Command, q.Args)
		if !repeatable && q.Command.Has(command.Script) && ks.Database().Base.Ordered {
			f.writes = true // should it be slow, it could not start again as the primary
		}
		return nil
	})
	return f.place()
}

// ordersOnly reports whether a request uses ordered regions alone.
func ordersOnly(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	var f footprint
	f.add(ks, cmd, args)
	return !f.bound
}

// MayMove reports whether a request is a script that could be sent to the primary.
func MayMove(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	return cmd.Has(command.Script) && ordersOnly(ks, cmd, args)
}

// orderPath is the Path to the primary.
type orderPath struct{ order *order.Order }

func (p orderPath) Call(ctx context.Context, request []byte, _ bool) ([]byte, error) {
	return p.order.Do(ctx, order.RESP, request)
}

func (p orderPath) Submit(request []byte, _ bool, done func([]byte, error)) {
	p.order.Submit(order.RESP, request, done)
}

func (p orderPath) Flush()                                         { p.order.Flush() }
func (p orderPath) Result(reply []byte, err error) ([]byte, error) { return reply, err }

// Primary returns the target of ordered regions, or nil.
func (r *Router) Primary() *Target { return r.primary }

// PendingForPrimary reports whether commands wait to be sent to the primary. The Sender may be nil.
func (s *Sender) PendingForPrimary() bool { return s.Pending() && s.target == s.router.primary }

// JoinsPending reports whether a read is to travel with the pending commands, which spares a pipeline of
// reads and writes a round trip for each change between them.
func (s *Sender) JoinsPending(cmd *command.Command, args [][]byte) bool {
	if !cmd.Has(command.ReadOnly) || cmd.Has(command.Blocking|command.Script) || cmd.IsSlow(args) {
		return false
	}
	return cmd.Keys.Any() && ordersOnly(s.runner.Session, cmd, args) // the cursor of a SCAN is valid on one member
}

// SendToPrimary adds a request to the pending ones. One that may block is answered at once.
func (s *Sender) SendToPrimary(cmd *command.Command, args [][]byte) {
	read, blocks := s.waitOf(cmd, args)
	if blocks {
		s.BlockOnPrimary(cmd, args, read.Timeout)
		return
	}
	s.add(s.router.primary, cmd, args)
}

// BlockOnPrimary answers a blocking pop. It waits at the primary, among those of all members.
func (s *Sender) BlockOnPrimary(cmd *command.Command, args [][]byte, timeout time.Duration) {
	s.Flush()
	if s.client.Closing() {
		return
	}
	ks, target := s.runner.Session, s.router.primary
	ks.MayWait()
	s.noteWrite(target)
	units := []unit{{commands: [][][]byte{s.prepare(cmd, args)}}}
	request, _ := s.encode(target, units)
	s.client.SendReplies() // to earlier requests
	wait, resume := s.client.Suspend(timeout)
	var reply []byte
	var err error
	s.client.Unlocked(func() { reply, err = s.router.order.Block(ks.Context(), wait, order.RESP, request) })
	cause := context.Cause(wait)
	resume()
	s.noteWrite(target) // the flush has ended the first
	if errors.Is(err, order.ErrWithdrawn) {
		s.client.GiveUp(cause)
		return
	}
	s.answer(target, units, reply, err)
}

// ExecOnPrimary adds a transaction to the pending commands. It keeps the arguments of the queued ones.
func (s *Sender) ExecOnPrimary(watched *keyspace.Watchlist, queued []command.Request) {
	u, size := unit{multi: true}, 0
	selects := false
	for _, q := range queued {
		u.commands = append(u.commands, s.prepare(q.Command, q.Args))
		size += wire.Size(q.Args)
		selects = selects || q.Command.Has(command.Selects)
	}
	for key, version := range watched.All() {
		name := valuecodec.AppendText(nil, key.Region.Name())
		u.watched = append(u.watched, watchedKey{string(name) + key.Name, version})
	}
	s.addUnit(s.router.primary, u, size)
	if selects {
		s.flushAndSelect(queued)
	}
}

// flushAndSelect answers a transaction, and repeats its SELECTs here if it has been carried out.
func (s *Sender) flushAndSelect(queued []command.Request) {
	s.Flush()
	if !s.executed {
		return
	}
	from := len(s.out.B)
	for _, q := range queued {
		if q.Command.Has(command.Selects) {
			s.runner.Run(q.Command, s.out, q.Args)
		}
	}
	s.out.Truncate(from)
}

// appendPrimarySettings appends what a PrimaryExecutor needs beside the flags.
func (s *Sender) appendPrimarySettings(b []byte) []byte {
	ks := s.runner.Session
	b = binary.BigEndian.AppendUint64(b, ks.Keyspace().MapSum())
	b = binary.BigEndian.AppendUint64(b, ks.Caller())
	return binary.AppendUvarint(b, uint64(ks.Database().Index))
}

// failOnPrimary answers a unit that has no outcome. Client libraries take a closed connection for what it
// is after a failover of Redis: the command may have run.
func (s *Sender) failOnPrimary(u *unit, err error) {
	if err == order.ErrBusy {
		err = keyspace.ErrScriptBusy
	}
	if err == keyspace.ErrScriptBusy && u.multi {
		err = command.Aborted(err)
	}
	if errors.Is(err, cache.ErrInDoubt) {
		s.client.CloseInDoubt(err)
		return
	}
	s.runner.Fail(s.out, err)
}
