// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/exact/consensus"
)

// This file runs the Raft groups of the node's exact regions: it carries their messages over the
// mesh, and starts and stops them with the node.

// An exactSet is the exact regions of a node.
type exactSet struct {
	n      *process
	list   []*exactEngine // by name; complete when the node is open, as exact regions are declared
	roster *roster        // nil without a state directory or exact regions

	awaitLoaded  func(context.Context, *exactEngine) error // waits until a region may answer clients
	whySeparated func() string                             // why a new node may be cut off from its cluster, or ""
	commonAhead  func() int64                              // by how many ms the node's clock is ahead of the time that all hosts use
	openCarrier  func(*ccf.Region) (*modeCarrier, error)
}

// exactNames lists the endpoint's exact regions for its hello, which is made before they exist.
func exactNames(e *netEndpoint) (names []string) {
	for _, r := range e.n.ccf.Regions {
		if coherence.Mode(r.Mode).Consensus() && slices.Contains(r.Auxiliaries, e.name) {
			names = append(names, r.Name)
		}
	}
	return names
}

func (x *exactEngine) peers() (linked []consensus.Addr, unlinked string) {
	links := x.e.mesh.Roster().ExactLinks(x.name)
	x.links.Store(&links)
	for _, l := range links {
		linked = append(linked, consensus.AddrOf(l.Node))
	}
	if x.leaving.Load() {
		return linked, x.e.mesh.Dialer().Unlinked(false)
	}
	if x.group.Status().Group != "" { // only founders and leavers need to know
		return linked, ""
	}
	if x.automatic {
		unlinked = x.e.disc.Unanswered()
	}
	return linked, cmp.Or(unlinked, x.e.mesh.Dialer().Unlinked(x.automatic))
}

func (x *exactEngine) link(to consensus.Addr) (mesh.ExactLink, bool) {
	for _, l := range *x.links.Load() {
		if consensus.AddrOf(l.Node) == to {
			return l, true
		}
	}
	return mesh.ExactLink{}, false
}

// Send and Stream are those of consensus.Transport.
func (x *exactEngine) Send(to consensus.Addr, message []byte) bool {
	l, ok := x.link(to)
	return !ok || l.Send(message)
}

func (x *exactEngine) Stream(ctx context.Context, to consensus.Addr, message []byte) bool {
	l, ok := x.link(to)
	return ok && l.Stream(ctx, message)
}

// runExact runs the groups, and puts each in force, until ctx ends.
func (s *exactSet) runExact(ctx context.Context) {
	s.setUnusedExactAside()
	var all sync.WaitGroup
	if s.roster != nil {
		all.Go(func() { s.roster.run(ctx) })
	}
	for _, x := range s.list {
		all.Go(func() { x.group.Run(ctx) })
		if !x.witness {
			all.Go(func() { x.bringIntoForce(ctx) })
		}
	}
	all.Wait()
}

// closeExact releases the files of the exact regions, if they have ended or have never run.
func (s *exactSet) closeExact() {
	for _, x := range s.list {
		x.group.Close()
		if x.persists && x.change.leaving.Load() {
			s.setExactAside(x.dir())
		}
	}
	if s.roster != nil {
		s.roster.ids.close()
	}
}

// leaveExact hands all exact regions over. It waits for as long as their successors make
// progress; an error wraps cache.ErrNotReplicated.
func (s *exactSet) leaveExact() error {
	exported := s.exportExact()
	regions := s.list
	errs := make([]error, len(regions))
	var all sync.WaitGroup
	for i, x := range regions {
		all.Go(func() { errs[i] = x.leave(s.n.log.With("region", x.name)) })
	}
	all.Wait()
	return errors.Join(exported, errors.Join(errs...))
}

func (x *exactEngine) leave(log *slog.Logger) error {
	x.leaving.Store(true)
	last, err := x.group.Leave()
	keys := x.Len()
	if err != nil {
		log.Error("exact region was not handed over", "keys", keys, "error", err)
		return fmt.Errorf("exact region %s: %w", x.name, err)
	}
	if x.persists {
		return nil
	}
	if !last || keys == 0 || x.change.carrier.Load() != nil { // a carrier is handed over next
		return nil
	}
	missing := slices.ContainsFunc(x.group.Status().Members, func(m cache.ExactMember) bool { return !m.Reachable && !m.Witness })
	why := "as no other is there to take it over"
	if missing {
		why = "unless an unreachable one still runs"
	}
	log.Warn("exact region ends with this node, "+why+": its keys, locks and queues are lost; Persist=true would keep them", "keys", keys)
	return nil
}

// exactProgress is the part of Progress that exact regions have.
func (s *exactSet) exactProgress() (sum uint64) {
	for _, x := range s.list {
		sum += x.group.Progress()
	}
	return sum
}

// forgetExact notifies the groups of exact regions of members that have ended for good: the one
// that an operator has named, and those that the meshes have found by that name. It returns gone,
// or if that is empty the members that only a group still counted.
func (s *exactSet) forgetExact(member string, gone []cache.SilentMember) []cache.SilentMember {
	names := []string{member}
	for _, s := range gone {
		names = append(names, s.Name)
	}
	var counted []cache.SilentMember
	for _, x := range s.list {
		for _, name := range names {
			name = strings.TrimSuffix(name, "."+x.e.name)
			ids, _ := x.group.Forget(s.n.life, name) // fails only if the member has stopped
			for _, id := range ids {
				counted = append(counted, cache.SilentMember{Endpoint: x.e.name, Name: name + "." + x.e.name, ID: cache.NodeID(id).String()})
			}
		}
	}
	if len(gone) > 0 {
		return gone
	}
	return slices.Compact(counted)
}
