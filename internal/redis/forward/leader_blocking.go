// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// majorityPoll is how often a blocked read is tried while its region has no majority.
const majorityPoll = 100 * time.Millisecond

// replicaHasAny reports whether this member's copy of a region has one of some keys.
func (s *Sender) replicaHasAny(target *leaderTarget, keys [][]byte) bool {
	ks := s.runner.Session
	return slices.ContainsFunc(keys, func(key []byte) bool {
		_, found := target.region.Get(ks.Now(), ks.Key(key).Name)
		return found
	})
}

// isDue reports whether this member's copy of a region has anything for a read of a consumer group. While
// it has not, the leader is spared the request, which may write and so would wake all other consumers.
func (s *Sender) isDue(target *leaderTarget, read *keyspace.Read) bool {
	ks := s.runner.Session
	return slices.ContainsFunc(read.Keys, func(key []byte) bool {
		e, found := target.region.Get(ks.Now(), ks.Key(key).Name)
		return read.Due(&e, found)
	})
}

// BlocksAtOnce reports true for a pop if this member sees no item for it. Other pops are sent with the
// rest of the pipeline.
func (l *leaderTarget) BlocksAtOnce(s *Sender, cmd *command.Command, args [][]byte) (time.Duration, bool) {
	if !cmd.Has(command.Write) {
		return 0, false
	}
	if !l.isQueue.Load() { // a store for each pop would make the workers contend
		l.isQueue.Store(true)
	}
	read, blocks := s.WaitOf(cmd, args)
	if !blocks || read.Ready != nil { // a group is read at least once
		return 0, false
	}
	return read.Timeout, !s.replicaHasAny(l, read.Keys)
}

// mayRepeat reports whether a command has failed for lack of a majority, and without an effect.
func mayRepeat(cmd *command.Command, err error) bool {
	if errors.Is(err, cache.ErrInDoubt) {
		return !cmd.Has(command.Write)
	}
	return errors.Is(err, cache.ErrNoMajority)
}

// waitAfterFailure waits out the timeout of a blocking read that has failed, if it is known to have
// taken nothing, and answers it. It does nothing for all other units.
func (s *Sender) waitAfterFailure(target *leaderTarget, u Unit, err error) (waited bool) {
	if u.Multi {
		return false
	}
	args := u.Commands[0]
	cmd := s.runner.Table.LookupValid(args)
	if !mayRepeat(cmd, err) {
		return false
	}
	read, blocks := s.WaitOf(cmd, args)
	if blocks {
		target.Block(s, cmd, args, read.Timeout)
	}
	return blocks
}

// attemptBlockedRead sends a blocked read once. Its outcome blocks if the read has to wait, and comes with an
// error too if that is for a majority.
//
// A pop that ends in doubt may have taken an item, so it cannot go on waiting. While this member sees
// no item, it therefore only asks whether there is one.
func (s *Sender) attemptBlockedRead(target *leaderTarget, cmd *command.Command, args [][]byte, read *keyspace.Read) (unitOutcome, error) {
	blocked := unitOutcome{retry: args}
	if err := target.region.WhyUnloaded(); err != nil { // an import may have stored the item, and not yet the rest
		return blocked, err
	}
	if read.Ready != nil {
		if !s.isDue(target, read) {
			return blocked, nil
		}
	} else if cmd.Has(command.Write) && !s.replicaHasAny(target, read.Keys) {
		reply, err := s.callOne(target, append([][]byte{[]byte("EXISTS")}, read.Keys...))
		switch {
		case errors.Is(err, cache.ErrNoMajority), errors.Is(err, cache.ErrInDoubt):
			return blocked, err
		case err != nil:
			return unitOutcome{}, err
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
	return unitOutcome{}, err
}

// Block repeats a blocking command whenever one of its keys changes, and answers it.
func (l *leaderTarget) Block(s *Sender, cmd *command.Command, args [][]byte, timeout time.Duration) {
	ks := s.runner.Session
	ks.MayWait()
	read, _ := s.WaitOf(cmd, args)
	var names []string
	for _, key := range read.Keys {
		names = append(names, ks.Key(key).Name)
	}
	changed, unwatch := l.Changes(names...)
	defer unwatch()
	s.client.SendReplies() // to earlier requests
	ctx, resume := s.client.Suspend(args, timeout)
	defer resume()
	defer s.client.Resumed(cmd, args)
	for { // the first attempt is made whatever the timeout is
		o, err := s.attemptBlockedRead(l, cmd, args, &read)
		switch {
		case o.blocks():
		case err != nil:
			s.fail(l, Unit{Commands: [][][]byte{args}}, err)
			return
		default:
			s.deliver(l, &Unit{Commands: [][][]byte{args}}, &o)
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
