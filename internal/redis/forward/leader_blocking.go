// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// majorityPoll is how often a blocked read is retried while its region has no quorum.
const majorityPoll = 100 * time.Millisecond

// minRetryDelay limits how often a read that waits for an idle entry is sent to the leader.
const minRetryDelay = 10 * time.Millisecond

// replicaHasAny reports whether this host's replica of the region has any of the keys.
func (s *Sender) replicaHasAny(target *leaderTarget, keys [][]byte) bool {
	ks := s.runner.Session
	return slices.ContainsFunc(keys, func(key []byte) bool {
		_, found := target.region.Get(ks.Now(), ks.Key(key).Name)
		return found
	})
}

// dueAt returns from when this host's replica has anything for a consumer group read; see
// keyspace.Read.DueAt. Until then, the read is not sent to the leader, where it might write and so
// wake all other consumers.
func (s *Sender) dueAt(target *leaderTarget, read *keyspace.Read) (at int64) {
	ks := s.runner.Session
	at = keyspace.DueOnWrite
	for _, key := range read.Keys {
		e, found := target.region.Get(ks.Now(), ks.Key(key).Name)
		at = min(at, read.DueAt(&e, found))
	}
	return at
}

// retryDelay returns after how long a blocked read is tried again even if its keys do not change, or
// 0 if it waits for a change. failure is the error of the last attempt.
func (s *Sender) retryDelay(target *leaderTarget, read *keyspace.Read, failure error) time.Duration {
	if failure != nil {
		return majorityPoll
	}
	if read.Ready == nil {
		return 0
	}
	at := s.dueAt(target, read)
	if at == keyspace.DueNow || at == keyspace.DueOnWrite {
		return 0
	}
	// If the time has passed, the leader's clock is behind this host's, or another consumer was faster.
	return max(keyspace.DelayUntil(target.region.Now(), at), minRetryDelay)
}

// BlocksAtOnce reports true for a blocking pop if this host's replica has no item for it. Other
// pops are sent with the rest of the pipeline.
func (l *leaderTarget) BlocksAtOnce(s *Sender, cmd *command.Command, args [][]byte) (time.Duration, bool) {
	if !cmd.Has(command.Write) {
		return 0, false
	}
	// Check the flag before setting it: an atomic store for every pop would cause contention
	// between workers.
	if !l.isQueue.Load() {
		l.isQueue.Store(true)
	}
	read, blocks := s.ParseBlockingRead(cmd, args)
	if !blocks || read.Ready != nil { // A consumer group read is always sent at least once.
		return 0, false
	}
	return read.Timeout, !s.replicaHasAny(l, read.Keys)
}

// mayRepeat reports whether a command that failed with err is known to have had no effect, so that
// it can be sent again.
func mayRepeat(cmd *command.Command, err error) bool {
	if errors.Is(err, cache.ErrInDoubt) {
		return !cmd.Has(command.Write)
	}
	return errors.Is(err, cache.ErrNoMajority)
}

// waitAfterFailure keeps a blocking read waiting after its call failed, if the read is known to
// have consumed nothing. It answers the read when it succeeds or times out. For any other command
// it does nothing and returns false.
func (s *Sender) waitAfterFailure(target *leaderTarget, u Unit, err error) (waited bool) {
	if u.Multi {
		return false
	}
	args := u.Commands[0]
	cmd := s.runner.Table.LookupValid(args)
	if !mayRepeat(cmd, err) {
		return false
	}
	read, blocks := s.ParseBlockingRead(cmd, args)
	if blocks {
		target.Block(s, cmd, args, read.Timeout)
	}
	return blocks
}

// attemptBlockedRead tries a blocked read once. If the read has to keep waiting, the outcome's
// blocks method reports true. The error is then non-nil if the region is unavailable, for example
// without a quorum.
//
// While this host's replica has no item for a pop, it asks the leader with EXISTS first. An EXISTS
// whose outcome is unknown can be repeated, but such a pop may have taken an item, and would have
// to fail.
func (s *Sender) attemptBlockedRead(target *leaderTarget, cmd *command.Command, args [][]byte, read *keyspace.Read) (unitOutcome, error) {
	blocked := unitOutcome{retry: args}
	// Keep waiting while the region is loading. An import may have stored the item but not yet the
	// rest of the data.
	if err := target.region.WhyUnloaded(); err != nil {
		return blocked, err
	}
	if read.Ready != nil {
		if s.dueAt(target, read) > target.region.Now() {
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

// Block waits on the client's host, sends the blocking command to the leader again whenever one of
// its keys changes, and answers it.
func (l *leaderTarget) Block(s *Sender, cmd *command.Command, args [][]byte, timeout time.Duration) {
	ks := s.runner.Session
	ks.MayWait()
	read, _ := s.ParseBlockingRead(cmd, args)
	var names []string
	for _, key := range read.Keys {
		names = append(names, ks.Key(key).Name)
	}
	// Subscribe before the first attempt, so that no change is missed.
	changed, unwatch := l.Changes(names...)
	defer unwatch()
	s.client.SendReplies() // Send the replies to earlier requests before blocking.
	ctx, resume := s.client.Suspend(args, timeout)
	defer resume()
	defer s.client.Resumed(cmd, args)
	for { // The first attempt is made however short the timeout is.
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
		s.awaitChange(ctx, changed, s.retryDelay(l, &read, err))
		if ctx.Err() != nil {
			s.client.GiveUp(context.Cause(ctx))
			return
		}
	}
}

func (s *Sender) awaitChange(ctx context.Context, changed <-chan struct{}, retryDelay time.Duration) {
	var poll <-chan time.Time
	if retryDelay > 0 {
		poll = time.After(retryDelay)
	}
	wait := func() {
		select {
		case <-changed:
		case <-poll:
		case <-ctx.Done():
		}
	}
	// If more commands are pending, keep the client locked, so that no invalidation is pushed
	// during the wait. Their keys are already tracked for client-side caching, and an invalidation
	// must not overtake their replies.
	if len(s.units) > 1 {
		wait()
		return
	}
	s.client.Unlocked(wait)
}
