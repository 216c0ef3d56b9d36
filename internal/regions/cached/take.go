// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/lease"
	"lateral/internal/regions/supervisor"
	"lateral/internal/storage/collection"
)

// A voteTable holds the votes that this node has granted to Take attempts. There is at most one
// vote per key, regardless of version, so two callers cannot take different versions of the same
// element either.
type voteTable struct {
	mu    sync.Mutex // guards byKey; acquired before a shard lock
	byKey map[string]grantedVote
}

type grantedVote struct {
	id cache.Stamp // identifies the attempt
	// the version being taken or, once the attempt has won, the stamp of its removal
	version cache.Stamp
	done    bool // the attempt has won and removed the element
	until   time.Time
}

// maxVotes limits how many votes a region remembers, to bound their memory. Further ballots are
// refused.
const maxVotes = 1 << 16

// Vote returns this node's vote on a ballot from itself or a peer.
func (m *Region) Vote(t lease.Ballot) lease.Vote {
	if m.Digest == nil {
		return lease.NoVote
	}
	v := &m.votes
	v.mu.Lock()
	defer v.mu.Unlock()
	// Refuse if the version to take has already been removed or replaced.
	if e, ok := m.Region.Merge().Common(m.Process.Now(), t.Key); ok && e.Stamp.Compare(t.Version) > 0 {
		if e.State == cache.Tombstone {
			return lease.Gone
		}
		return lease.Newer
	}
	now := time.Now()
	old, ok := v.byKey[t.Key]
	// An unexpired vote for another attempt blocks this ballot. If that attempt has won, it blocks
	// only the versions it removed.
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

// makeSpaceLocked drops expired votes if the table is full, and reports whether another vote fits.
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

// Unvote ends the vote for a ballot. If the attempt removed nothing, the vote is released. If it
// won, t.Version is the stamp of its removal, and the vote is kept as a record of the removal,
// which may not have arrived here yet.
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

// maxTake limits the duration of a Take attempt, regardless of AckTimeout, because votes must stay
// binding for twice as long.
const maxTake = lease.MaxKeep / 2

// takeTries is how many attempts Take makes when it keeps finding newer versions.
const takeTries = 4

// Take removes an element and returns it. At most one caller in the cluster receives the element.
func (m *Region) Take(ctx context.Context, c *cache.Command) (e cache.Element, ok bool, err error) {
	if err := m.Region.Check(cache.Command{Op: cache.Put, Key: c.Key}); err != nil {
		return e, false, err
	}
	// Check this first, because an error after the removal would lose the element.
	if err := CheckAcks(m.Region.Name(), m.Region.Mode(), c.Acks); err != nil {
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

// errNewer makes Take retry, because the element has a newer version.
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
	// If no other node has this version, no vote is needed.
	case m.Region.Mode() == coherence.Local, held && common.Stamp.Compare(e.Stamp) < 0:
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

// removeTaken removes the key of the Take command c, and returns the removal's stamp. The second
// command supplies the origin and the condition of the removal. If the condition fails, it returns
// errNewer.
func (m *Region) removeTaken(c *cache.Command, remove cache.Command) (removal cache.Stamp, err error) {
	remove.Op, remove.Key, remove.Caller = cache.Remove, c.Key, c.Caller
	rep, err := m.Owner.Apply(m.Process.Now(), remove)
	if err == nil && rep.Conflict {
		err = errNewer
	}
	return rep.Stamp, err
}

// takeByMajority collects votes from a majority, removes the element, and waits until a majority
// has applied the removal. All this must happen within a timeout, which is AckTimeout but at most
// maxTake. Votes stay binding for twice that time.
//
// Two callers cannot both win. Let T be the timeout, and suppose that a and b have both won. Their
// majorities share a member; say it voted for a first. That vote was never released, so it was
// binding until at least 2T after a began. Since b got the vote later and took less than T, b began
// more than T after a. By then a had won, and a majority had applied its removal. One member of
// that majority voted for b. But a member never votes for a version that it has removed, which is a
// contradiction.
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
	// If the element is not in memory, there is no version to check. The votes already exclude
	// other callers.
	if _, live := m.Region.Peek(m.Process.Now(), c.Key); !live {
		seen = cache.Stamp{}
	}
	removal, err := m.removeTaken(c, cache.Command{Origin: cache.Application, Seen: &seen})
	if err != nil {
		m.releaseVotes(group.Voters, ballot)
		return false, err
	}
	// Wait for a majority to apply the removal, or for more peers if the caller asked for them.
	err = group.Supervisor.WaitWrite(ctx, supervisor.Write{Region: m.Region.Name(), Change: group.Net.Mesh.Logged(),
		Want: max(m.requiredAcks(c.Acks, t.Members-1), cache.Acks(t.Need()-1))})
	if err == nil && time.Since(began) >= most {
		err = fmt.Errorf("%w: too late: the votes may have expired", cache.ErrNotReplicated)
	}
	// Wait for LinkedAcks without the vote's deadline. That wait may last until a slow peer is
	// excluded, which takes longer than the deadline allows.
	if err == nil && m.AcksOf(c.Acks) == cache.LinkedAcks {
		err = m.Owner.Await(caller, cache.Remove, cache.LinkedAcks, m.Process.Now())
	}
	if err != nil {
		return false, fmt.Errorf("region %s, key %q was removed, and this node does not have it: %w", m.Region.Name(), c.Key, err)
	}
	// Tell the voters that this attempt has won.
	ballot.Version = removal
	m.releaseVotes(group.Voters, ballot)
	return true, nil
}

// AcksOf returns a, or the region's own setting if a is cache.RegionAcks.
func (m *Region) AcksOf(a cache.Acks) cache.Acks {
	if a == cache.RegionAcks {
		return m.Acks
	}
	return a
}

// requiredAcks converts an Acks setting into the number of other members that must apply a removal
// before the vote's deadline.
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
	voters.ReleaseVotes(t)
}

// tallyError returns the error for an attempt that did not win the vote. It returns nil if the
// element is already gone or another caller is taking it.
func tallyError(m *Region, key string, t *lease.Tally) error {
	switch {
	case t.Gone:
		return nil
	case t.Newer:
		return errNewer
	case t.Taken:
		return nil
	}
	return fmt.Errorf("%w: region %s, key %q was not taken: of the %d members that hold the region, %d must agree and %d did; the others are unreachable or did not respond",
		cache.ErrNotReplicated, m.Region.Name(), key, t.Members, t.Need(), t.Granted)
}

// electorate returns the endpoint whose members vote on a Take in this region.
func (m *Region) electorate() (*Peers, error) {
	switch of := m.Endpoints; {
	case len(of) > 1:
		return nil, fmt.Errorf("%w: region %s is bound to %s and %s: their members cannot vote together", cache.ErrNotReplicated, m.Region.Name(), of[0].Net.Name, of[1].Net.Name)
	case len(of) == 0 || !of[0].Net.Config.Receive:
		return nil, fmt.Errorf("%w: region %s: a node with Receive=false does not know what others have taken", cache.ErrNotReplicated, m.Region.Name())
	}
	return m.Endpoints[0], nil
}
