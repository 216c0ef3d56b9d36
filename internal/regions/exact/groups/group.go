// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/local"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/exact/consensus"
)

// This file runs the Raft groups of the node's exact regions: it carries their messages over the
// mesh, and starts and stops them with the node.

// A Set holds the exact regions of a node.
type Set struct {
	Process *local.Process
	// List holds the regions, sorted by name. It is complete once the node is open, since exact
	// regions must be declared in the configuration.
	List       []*Region
	memberList *memberList // nil without a state directory or exact regions

	AwaitLoaded  func(context.Context, *Region) error // waits until a region may answer clients
	WhySeparated func() string                        // why a new node may be partitioned from its cluster, or ""
	// CommonAhead returns how many milliseconds the node's clock is ahead of the time that all
	// hosts use.
	CommonAhead     func() int64
	OpenTempReplica func(*ccf.Region) (*TempReplica, error)
}

// Names returns the names of the exact regions on endpoint e. It reads the configuration, because
// the endpoint's hello message is built before the regions are opened.
func Names(e *endpoints.Endpoint) (names []string) {
	for _, r := range e.Process.CCF.Regions {
		if coherence.Mode(r.Mode).Consensus() && slices.Contains(r.Auxiliaries, e.Name) {
			names = append(names, r.Name)
		}
	}
	return names
}

// peers implements consensus.Config.Peers. It also refreshes the links that Send and Stream use.
func (x *Region) peers() (linked []consensus.Addr, unlinked string) {
	links := x.Endpoint.Mesh.MemberList().ExactLinks(x.name)
	x.links.Store(&links)
	for _, l := range links {
		linked = append(linked, consensus.AddrOf(l.Node))
	}
	if x.leaving.Load() {
		return linked, x.Endpoint.Mesh.Dialer().Unlinked(false)
	}
	// Unlinked peers matter only while founding or leaving a group.
	if x.Group.Status().Group != "" {
		return linked, ""
	}
	if x.automatic {
		unlinked = x.Endpoint.Discoverer.Unanswered()
	}
	return linked, cmp.Or(unlinked, x.Endpoint.Mesh.Dialer().Unlinked(x.automatic))
}

func (x *Region) link(to consensus.Addr) (mesh.ExactLink, bool) {
	for _, l := range *x.links.Load() {
		if consensus.AddrOf(l.Node) == to {
			return l, true
		}
	}
	return mesh.ExactLink{}, false
}

// Send implements consensus.Transport. A message for a peer without a link is dropped.
func (x *Region) Send(to consensus.Addr, message []byte) bool {
	l, ok := x.link(to)
	return !ok || l.Send(message)
}

func (x *Region) Stream(ctx context.Context, to consensus.Addr, message []byte) bool {
	l, ok := x.link(to)
	return ok && l.Stream(ctx, message)
}

// Run runs the Raft groups until ctx is canceled, and activates each group when it is ready.
func (s *Set) Run(ctx context.Context) {
	s.setUnusedExactAside()
	var all sync.WaitGroup
	if s.memberList != nil {
		all.Go(func() { s.memberList.run(ctx) })
	}
	for _, x := range s.List {
		all.Go(func() { x.Group.Run(ctx) })
		if !x.witness {
			all.Go(func() { x.activateWhenReady(ctx) })
		}
	}
	all.Wait()
}

// Close closes the files of the exact regions. Run must have returned, or never have been called.
func (s *Set) Close() {
	for _, x := range s.List {
		x.Group.Close()
		if x.persists && x.Change.exporting.Load() {
			s.setExactAside(x.dir())
		}
	}
	if s.memberList != nil {
		s.memberList.ids.close()
	}
}

// Leave hands all exact regions over to other nodes. It waits for as long as the successors make
// progress. An error wraps cache.ErrNotReplicated.
func (s *Set) Leave() error {
	exported := s.exportExact()
	regions := s.List
	errs := make([]error, len(regions))
	var all sync.WaitGroup
	for i, x := range regions {
		all.Go(func() { errs[i] = x.leave(s.Process.Log.With("region", x.name)) })
	}
	all.Wait()
	return errors.Join(exported, errors.Join(errs...))
}

func (x *Region) leave(log *slog.Logger) error {
	x.leaving.Store(true)
	last, err := x.Group.Leave()
	keys := x.Len()
	if err != nil {
		log.Error("exact region was not handed over", "keys", keys, "error", err)
		return fmt.Errorf("exact region %s: %w", x.name, err)
	}
	if x.persists {
		return nil
	}
	// Nothing is lost if another member remains, if the region is empty, or if its contents are
	// about to be handed over to nodes with another mode.
	if !last || keys == 0 || x.Change.TempReplica.Load() != nil {
		return nil
	}
	missing := slices.ContainsFunc(x.Group.Status().Members, func(m cache.ExactMember) bool { return !m.Reachable && !m.Witness })
	why := "as no other node can take it over"
	if missing {
		why = "unless an unreachable node is still running"
	}
	log.Warn("exact region stops with this node, "+why+": its keys, locks and queues are lost; Persist=true would keep them", "keys", keys)
	return nil
}

// Progress returns the sum of the progress counters of all groups.
func (s *Set) Progress() (sum uint64) {
	for _, x := range s.List {
		sum += x.Group.Progress()
	}
	return sum
}

// Forget tells all Raft groups that some members are permanently gone. member is the name that the
// operator gave, and found lists the members that the meshes know under that name. Forget returns
// that list or, if it is empty, the members that only the Raft groups still knew.
func (s *Set) Forget(member string, found []cache.SilentMember) []cache.SilentMember {
	names := []string{member}
	for _, s := range found {
		names = append(names, s.Name)
	}
	var counted []cache.SilentMember
	for _, x := range s.List {
		for _, name := range names {
			name = strings.TrimSuffix(name, "."+x.Endpoint.Name)
			ids, _ := x.Group.Forget(s.Process.Life, name) // fails only if this node's member has stopped
			for _, id := range ids {
				counted = append(counted, cache.SilentMember{Endpoint: x.Endpoint.Name, Name: name + "." + x.Endpoint.Name, ID: cache.NodeID(id).String()})
			}
		}
	}
	if len(found) > 0 {
		return found
	}
	return slices.Compact(counted)
}
