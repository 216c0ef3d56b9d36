// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/lease"
	"lateral/internal/storage/collection"
)

// voteTable are those that this node has given to takers, by key: at most one of
// each, whatever the version, so that two cannot take two versions of one
// element either.
type voteTable struct {
	mu    sync.Mutex // guards what follows; taken before an element's lock
	byKey map[string]grantedVote
}

type grantedVote struct {
	id      cache.Stamp // of the attempt
	version cache.Stamp // of what it takes; if done, of the removal
	done    bool        // it has been taken
	until   time.Time
}

// maxVotes bounds the votes that a region remembers. Ballots beyond it are refused.
const maxVotes = 1 << 16

// Vote decides on a ballot, of this node or of a peer.
func (m *Region) Vote(t lease.Ballot) lease.Vote {
	if m.Digest == nil {
		return lease.NoVote
	}
	v := &m.votes
	v.mu.Lock()
	defer v.mu.Unlock()
	if e, ok := m.Region.Merge().Common(m.Process.Now(), t.Key); ok && e.Stamp.Compare(t.Version) > 0 {
		if e.State == cache.Tombstone {
			return lease.Gone
		}
		return lease.Newer
	}
	now := time.Now()
	old, ok := v.byKey[t.Key]
	binds := ok && old.id != t.ID && now.Before(old.until)
	switch {
	case binds && old.done && t.Version.Compare(old.version) <= 0:
		return lease.Gone
	case binds && !old.done, !ok && !v.makeSpaceLocked(now):
		return lease.Taken
	}
	v.byKey[t.Key] = grantedVote{id: t.ID, version: t.Version, until: now.Add(t.Keep)}
	return lease.Granted
}

// makeSpaceLocked makes room for one more, if it can.
func (v *voteTable) makeSpaceLocked(now time.Time) bool {
	if v.byKey == nil {
		v.byKey = map[string]grantedVote{}
	}
	if len(v.byKey) >= maxVotes {
		for key, old := range v.byKey {
			if !now.Before(old.until) {
				delete(v.byKey, key)
			}
		}
	}
	return len(v.byKey) < maxVotes
}

// Unvote takes back a vote for a ballot whose taker needs it no longer: it has
// removed nothing; or it has won, and the version is that of its removal, of
// which this node knows from now on, be it by that vote alone.
func (m *Region) Unvote(t lease.Ballot) {
	m.votes.mu.Lock()
	defer m.votes.mu.Unlock()
	switch old := m.votes.byKey[t.Key]; {
	case old.id != t.ID:
	case t.Version.Compare(old.version) > 0:
		old.version, old.done = t.Version, true
		m.votes.byKey[t.Key] = old
	default:
		delete(m.votes.byKey, t.Key)
	}
}

// maxTake bounds how long a take may last, whatever AckTimeout says: votes bind
// for twice that.
const maxTake = lease.MaxKeep / 2

// takeTries is how often a take begins anew because it found a newer version.
const takeTries = 4

// Take removes an element and returns it, to one caller at most.
func (m *Region) Take(ctx context.Context, c *cache.Command) (e cache.Element, ok bool, err error) {
	if err := m.Region.Check(cache.Command{Op: cache.Put, Key: c.Key}); err != nil {
		return e, false, err
	}
	if err := m.CheckAcks(c.Acks); err != nil { // first, as the element would be lost with the error
		return e, false, err
	}
	if held, found := m.Region.Peek(m.Process.Now(), c.Key); found && collection.IsOversized(&held.Value) {
		return e, false, collection.ErrOversized
	}
	for range takeTries {
		e, ok, err = m.takeOnce(ctx, c)
		if !errors.Is(err, errNewer) {
			return e, ok, err
		}
	}
	return cache.Element{}, false, fmt.Errorf("%w: region %s, key %q is written faster than it can be taken", cache.ErrNotReplicated, m.Region.Name(), c.Key)
}

// errNewer has a take begin anew.
var errNewer = errors.New("a newer version is known")

func (m *Region) takeOnce(ctx context.Context, c *cache.Command) (e cache.Element, ok bool, err error) {
	generation := m.Region.Generation(c.Key)
	e, ok = m.Get(m.Process.Now(), c.Key)
	held := ok
	if !ok {
		e, ok, err = m.Owner.Find(ctx, c.Key)
		if !ok || err != nil {
			return cache.Element{}, false, err
		}
	}
	switch common, _ := m.Region.Merge().Common(m.Process.Now(), c.Key); {
	case m.Region.Mode().Invalidated():
		return cache.Element{}, false, fmt.Errorf("%w: region %s is not replicated, so nodes cannot agree on a take", cache.ErrNotReplicated, m.Region.Name())
	case m.Region.Mode() == coherence.Local, held && common.Stamp.Compare(e.Stamp) < 0: // no other node has this version
		_, err = m.removeTaken(c, cache.Command{Origin: cache.LocalOnly, Seen: &e.Stamp, SeenGeneration: generation})
	case common.Stamp.Compare(e.Stamp) > 0:
		err = errNewer
	default:
		ok, err = m.takeByMajority(ctx, c, e)
	}
	if !ok || err != nil {
		return cache.Element{}, false, err
	}
	return e, true, nil
}

// removeTaken removes the key of a take, with the origin and under the condition that remove has.
func (m *Region) removeTaken(c *cache.Command, remove cache.Command) (removal cache.Stamp, err error) {
	remove.Op, remove.Key, remove.Caller = cache.Remove, c.Key, c.Caller
	rep, err := m.Owner.Apply(m.Process.Now(), remove)
	if err == nil && rep.Conflict {
		err = errNewer
	}
	return rep.Stamp, err
}

// takeByMajority gets the votes of more than half, removes the element and waits until more than half
// have applied that, all within AckTimeout. Votes bind twice as long.
//
// Two takers cannot both win. Let T be the timeout, and suppose that a and b have won. Their
// majorities share a member, which voted for a first, say. That vote was never given back, so it
// bound until at least 2T after a began. As b got the vote later and took less than T, b began
// more than T after a, when a had already won and a majority had applied its removal. One of
// those voted for b; but a member that has applied a removal does not vote for what it removed.
func (m *Region) takeByMajority(caller context.Context, c *cache.Command, e cache.Element) (won bool, err error) {
	group, err := m.electorate()
	if err != nil {
		return false, err
	}
	most := min(m.AckTimeout, maxTake)
	began := time.Now()
	ctx, cancel := context.WithTimeout(caller, most)
	defer cancel()
	ballot := lease.Ballot{Region: m.Region.Name(), Key: c.Key, Version: e.Stamp, ID: m.Process.Clock.Next(m.Process.Now()), Keep: 2 * most}
	t := group.Voters.Elect(ctx, ballot, func() lease.Vote { return m.Vote(ballot) })
	if t.Granted < t.Need() || t.Gone || t.Newer || time.Since(began) >= most {
		m.releaseVotes(group.Voters, ballot)
		return false, tallyError(m, c.Key, &t)
	}
	seen := e.Stamp
	if _, live := m.Region.Peek(m.Process.Now(), c.Key); !live { // memory has no room for it, and the votes exclude other takers
		seen = cache.Stamp{}
	}
	removal, err := m.removeTaken(c, cache.Command{Origin: cache.Application, Seen: &seen})
	if err != nil {
		m.releaseVotes(group.Voters, ballot)
		return false, err
	}
	err = group.Net.Mesh.Supervisor().WaitAcks(ctx, m.Region.Name(), group.Net.Mesh.Logged(), max(m.requiredAcks(c.Acks, t.Of-1), cache.Acks(t.Need()-1)))
	if err == nil && time.Since(began) >= most {
		err = fmt.Errorf("%w: too late: the votes may have expired", cache.ErrNotReplicated)
	}
	if err == nil && m.AcksOf(c.Acks) == cache.LinkedAcks { // a slow peer is left out, which takes longer than the votes
		err = m.Owner.Await(caller, cache.Remove, cache.LinkedAcks, m.Process.Now())
	}
	if err != nil {
		return false, fmt.Errorf("region %s, key %q is removed, and this node does not have it: %w", m.Region.Name(), c.Key, err)
	}
	ballot.Version = removal
	m.releaseVotes(group.Voters, ballot)
	return true, nil
}

// AcksOf resolves cache.RegionAcks.
func (m *Region) AcksOf(a cache.Acks) cache.Acks {
	if a == cache.RegionAcks {
		return m.Acks
	}
	return a
}

// requiredAcks is how many of the others are to have a removal while its votes bind, in numbers.
func (m *Region) requiredAcks(a cache.Acks, others int) cache.Acks {
	a = m.AcksOf(a)
	switch {
	case a == cache.NoAcks, a == cache.LinkedAcks:
		return 0
	case a == cache.AllAcks || int(a) > others:
		return cache.Acks(others)
	}
	return a
}

func (m *Region) releaseVotes(voters *lease.Voters, t lease.Ballot) {
	m.Unvote(t)
	voters.GiveBack(t)
}

// tallyError says why a take has not got the votes: nil is that another has, or
// that there is nothing to take.
func tallyError(m *Region, key string, t *lease.Tally) error {
	switch {
	case t.Gone:
		return nil
	case t.Newer:
		return errNewer
	case t.Taken:
		return nil
	}
	return fmt.Errorf("%w: region %s, key %q is not taken: of %d members that hold the region %d are needed to agree and %d did, the others cannot be reached or did not answer",
		cache.ErrNotReplicated, m.Region.Name(), key, t.Of, t.Need(), t.Granted)
}

// electorate returns the endpoint whose members decide on the region's elements.
func (m *Region) electorate() (*Peers, error) {
	switch of := m.Endpoints; {
	case len(of) > 1:
		return nil, fmt.Errorf("%w: region %s is bound to %s and %s: their members cannot vote together", cache.ErrNotReplicated, m.Region.Name(), of[0].Net.Name, of[1].Net.Name)
	case len(of) == 0 || !of[0].Net.Config.Receive:
		return nil, fmt.Errorf("%w: region %s: a node with Receive=false does not know what others have taken", cache.ErrNotReplicated, m.Region.Name())
	}
	return m.Endpoints[0], nil
}
