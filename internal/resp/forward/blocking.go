// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
)

// majorityPoll is how often a blocked read is tried while its region has no majority.
const majorityPoll = 100 * time.Millisecond

// waitOf returns the read of a command that would block if its keys were empty. A request with an
// error does not block; the other member reports it.
func (s *Sender) waitOf(cmd *command.Command, args [][]byte) (read keyspace.Read, blocks bool) {
	if !cmd.Has(command.Blocking) {
		return read, false
	}
	read, err := cmd.ParseWait(s.runner.Session.Now(), args)
	return read, err == nil && read.Blocks
}

// holdsAny reports whether this member's copy of a region has one of some keys.
func (s *Sender) holdsAny(target *Target, keys [][]byte) bool {
	ks := s.runner.Session
	return slices.ContainsFunc(keys, func(key []byte) bool {
		_, found := target.region.Get(ks.Now(), ks.Key(key).Name)
		return found
	})
}

// isDue reports whether this member's copy of a region has anything for a read of a consumer group. While
// it has not, the leader is spared the request, which may write and so would wake all other consumers.
func (s *Sender) isDue(target *Target, read *keyspace.Read) bool {
	ks := s.runner.Session
	return slices.ContainsFunc(read.Keys, func(key []byte) bool {
		e, found := target.region.Get(ks.Now(), ks.Key(key).Name)
		return read.Due(&e, found)
	})
}

// popIfEmpty carries out a blocking pop if this member sees no item for it. Other pops are sent with
// the rest of the pipeline.
func (s *Sender) popIfEmpty(target *Target, cmd *command.Command, args [][]byte) (answered bool) {
	if !target.isQueue.Load() { // a store for each pop would make the workers contend
		target.isQueue.Store(true)
	}
	read, blocks := s.waitOf(cmd, args)
	if !blocks || read.Ready != nil || s.holdsAny(target, read.Keys) { // a group is read at least once
		return false
	}
	s.Flush()
	if !s.client.Closing() {
		s.retryBlocked(target, args, read.Timeout)
	}
	return true
}

// mayRepeat reports whether a command has failed for lack of a majority, and without an effect.
func mayRepeat(cmd *command.Command, err error) bool {
	if errors.Is(err, cache.ErrInDoubt) {
		return !cmd.Has(command.Write) || mutant.Off(mutant.PopInDoubtIsNotRepeated)
	}
	return errors.Is(err, cache.ErrNoMajority)
}

// waitAfterFailure waits out the timeout of a blocking read that has failed, if it is known to have
// taken nothing, and answers it. It does nothing for all other units.
func (s *Sender) waitAfterFailure(target *Target, u unit, err error) (waited bool) {
	if s.client.Closing() || u.multi {
		return false
	}
	args := u.commands[0]
	cmd := s.runner.Table.LookupValid(args)
	if !mayRepeat(cmd, err) {
		return false
	}
	read, blocks := s.waitOf(cmd, args)
	if blocks {
		s.retryBlocked(target, args, read.Timeout)
	}
	return blocks
}

// attempt sends a blocked read once. Its outcome blocks if the read has to wait, and comes with an
// error too if that is for a majority.
//
// A pop that ends in doubt may have taken an item, so it cannot go on waiting. While this member sees
// no item, it therefore only asks whether there is one.
func (s *Sender) attempt(target *Target, cmd *command.Command, args [][]byte, read *keyspace.Read) (outcome, error) {
	blocked := outcome{retry: args}
	if err := target.region.WhyUnloaded(); err != nil { // an import may have stored the item, and not yet the rest
		return blocked, err
	}
	if read.Ready != nil {
		if !s.isDue(target, read) {
			return blocked, nil
		}
	} else if cmd.Has(command.Write) && !s.holdsAny(target, read.Keys) {
		reply, err := s.callOne(target, append([][]byte{[]byte("EXISTS")}, read.Keys...))
		switch {
		case errors.Is(err, cache.ErrNoMajority), errors.Is(err, cache.ErrInDoubt):
			return blocked, err
		case err != nil:
			return outcome{}, err
		case firstOutcome(reply).reply == ":0\r\n":
			return blocked, nil
		}
	}
	reply, err := s.callOne(target, args)
	switch {
	case err == nil:
		return firstOutcome(reply), nil
	case mayRepeat(cmd, err):
		return blocked, err
	}
	return outcome{}, err
}

// retryBlocked repeats a blocking command whenever one of its keys changes, and answers it.
func (s *Sender) retryBlocked(target *Target, args [][]byte, timeout time.Duration) {
	ks := s.runner.Session
	ks.MayWait()
	cmd := s.runner.Table.LookupValid(args)
	if cmd == nil {
		s.runner.Fail(s.out, errBadUnit)
		return
	}
	read, _ := s.waitOf(cmd, args)
	var names []string
	for _, key := range read.Keys {
		names = append(names, ks.Key(key).Name)
	}
	changed, unwatch := target.route.Changes(names...)
	defer unwatch()
	s.client.SendReplies() // to earlier requests
	ctx, resume := s.client.Suspend(timeout)
	defer resume()
	defer s.client.Resumed(cmd, args)
	for { // the first attempt is made whatever the timeout is
		o, err := s.attempt(target, cmd, args, &read)
		switch {
		case o.blocks():
		case err != nil:
			s.fail(target, unit{commands: [][][]byte{args}}, err)
			return
		default:
			s.deliver(target, &unit{commands: [][][]byte{args}}, &o)
			return
		}
		args = o.retry
		s.awaitChange(ctx, changed, err != nil)
		if ctx.Err() != nil {
			s.client.GiveUp(context.Cause(ctx))
			return
		}
	}
}

func (s *Sender) awaitChange(ctx context.Context, changed <-chan struct{}, noMajority bool) {
	var poll <-chan time.Time
	if noMajority {
		poll = time.After(majorityPoll)
	}
	wait := func() {
		select {
		case <-changed:
		case <-poll:
		case <-ctx.Done():
		}
	}
	if len(s.units) > 1 { // later reads are tracked already, and an invalidation must not overtake their replies
		wait()
		return
	}
	s.client.Unlocked(wait)
}
