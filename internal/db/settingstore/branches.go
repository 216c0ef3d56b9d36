// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
)

// The hosts that a takeover dismisses may keep running, and change their settings. Those changes must not
// reach the cluster, whatever their versions. A takeover therefore begins a new branch of the settings, which
// has a random name, and entries are merged only between hosts of the same branch.
//
// A host whose primary is on another branch gives up its own entries, and takes the primary's. The view thus
// decides which settings survive, as it does for keys.

// branchName is the name of the entry that identifies the branch. There is none before the first takeover.
const branchName = "branch"

func (s *Store) branch() string { return (*s.entries.Load())[branchName].Value }

// BeginBranch must be called before this host takes over, and end when the attempt is over. If the attempt
// has failed, this host returns to the branch of its primary.
func (g *Gossip) BeginBranch() (end func()) {
	g.branching.Lock()
	defer g.branching.Unlock()
	g.takeovers++
	s := g.store
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(*s.entries.Load())
	next[branchName] = Entry{Name: branchName, Value: rand.Text(), Unset: true, Version: s.nextVersion()}
	s.replaceLocked(next)
	return func() {
		g.branching.Lock()
		defer g.branching.Unlock()
		g.takeovers--
		sleep.Wake(g.branchesDiffer)
	}
}

// receiveEntries records a peer's entries, and applies them if the peer is on this host's branch.
func (g *Gossip) receiveEntries(l *mesh.Link, c Change) {
	g.branching.Lock()
	defer g.branching.Unlock()
	peer := g.stateOf(l)
	if peer.entries == nil || c.isNewBranch {
		peer.entries = map[string]Entry{}
	}
	own := *g.store.entries.Load()
	for _, e := range c.Entries {
		if e == own[e.Name] {
			e = own[e.Name] // share the memory of the value
		}
		if old, known := peer.entries[e.Name]; !known || e.replaces(old) {
			peer.entries[e.Name] = e
		}
	}
	if peer.entries[branchName].Value == g.store.branch() {
		g.store.Merge(Change{Entries: c.Entries, Missed: c.Missed})
	} else if !g.adoptBranchLocked(l) {
		sleep.Wake(g.branchesDiffer)
	}
}

// adoptBranchLocked replaces this host's entries with those of a peer on another branch, if that peer is the
// primary. A host that has neither a primary nor entries of a cluster takes the entries of any peer, so that
// it has the password before it serves. The caller holds g.branching.
func (g *Gossip) adoptBranchLocked(l *mesh.Link) (adopted bool) {
	s := g.store
	s.mu.Lock()
	defer s.mu.Unlock()
	primary := s.config.Primary()
	isNew := primary == 0 && !slices.ContainsFunc(s.Entries(), func(e Entry) bool { return !e.isProposed() })
	if g.takeovers > 0 || (primary != l.Member().Node() && !isNew) {
		return false
	}
	next := maps.Clone(g.stateOf(l).entries)
	for name, e := range *s.entries.Load() {
		// As when a host joins, its password stays in force on it until the cluster sets or unsets one.
		if _, isReplaced := next[name]; !isReplaced && (e.isProposed() || e.isPassword()) {
			next[name] = Entry{Name: name, Value: e.Value, Unset: e.Unset, Version: proposedVersion}
			s.noteProposals([]Entry{next[name]})
		}
	}
	s.replaceLocked(next)
	return true
}

// replaceLocked moves the store to another branch, which has the given entries.
func (s *Store) replaceLocked(next map[string]Entry) {
	old, c := *s.entries.Load(), Change{Missed: true, isNewBranch: true}
	for _, e := range s.Entries() {
		if _, stays := next[e.Name]; !stays {
			c.Entries = append(c.Entries, Entry{Name: e.Name, Unset: true})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(next)) {
		if next[name] != old[name] {
			c.Entries = append(c.Entries, next[name])
		}
	}
	s.publish(next, c)
	s.hasMissed.Store(true)
}

// JoinPrimarysBranch moves this host to the branch of its primary. It reports whether any peer was on
// another branch.
func (g *Gossip) JoinPrimarysBranch() (differed bool) {
	g.branching.Lock()
	defer g.branching.Unlock()
	for _, l := range g.mesh.MemberList().Links() {
		if entries := g.stateOf(l).entries; entries != nil && entries[branchName].Value != g.store.branch() {
			differed = true
			g.adoptBranchLocked(l)
		}
	}
	return differed
}

// FollowViews keeps this host on the branch of its primary, until ctx ends. viewChanged returns a channel
// that is closed when the view may have changed.
func (g *Gossip) FollowViews(ctx context.Context, viewChanged func() <-chan struct{}) {
	for ctx.Err() == nil {
		again := viewChanged()
		if !g.JoinPrimarysBranch() {
			again = nil
		}
		select {
		case <-ctx.Done():
		case <-again:
		case <-g.branchesDiffer:
		}
	}
}
