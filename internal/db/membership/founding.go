// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/cluster/local"
	"lateral/internal/cluster/mesh"
	"lateral/secret"
)

// To found a cluster is to make its first view. A host without a view cannot see whether its cluster is new, or
// has data on hosts that are off. So it founds only if all of these hold, and otherwise waits for a host with a view:
//
//   - Its invitation, if it has one, leads to this host, and every other host that it names is linked.
//   - As many hosts as FoundingHosts demands are linked.
//   - If lateral invite, join or leave has written its files, its data directory has the right to found. That
//     right is granted to one start, and is lost with the directory.
//   - No cluster with another secret has dialled it since that grant, unless the host that dialled is linked by now.

// An Origin says what has written a node's configuration.
type Origin int

// The origins.
const (
	Unmanaged Origin = iota // an operator or a program; the node needs no right to found
	Entered                 // lateral invite or lateral join, before an earlier start
	Granted                 // one of these commands, since the last start
	Left                    // lateral leave
)

type originKey struct{}

// WithOrigin returns the context for Open of a node whose configuration is not Unmanaged.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// foundingState is what decides about the right to found, beside the membership.
type foundingState struct {
	origin    Origin
	dialledBy atomic.Pointer[string] // membership.DialledBy, whose lock is held during writes to the disk
	Settled   atomic.Bool            // the settings that the host has brought are adopted or withdrawn
}

func (f *foundingState) Open(ctx context.Context) { f.origin, _ = ctx.Value(originKey{}).(Origin) }

// acceptGrant gives a data directory the right to found, if this start has been granted it.
func (f *foundingState) acceptGrant(m *membership) {
	if f.origin == Granted {
		m.Founder, m.DialledBy = true, ""
	}
	f.dialledBy.Store(new(m.DialledBy))
}

// dropOwnView makes a host that was on its own found its new cluster as a host without files does, but with its keys.
// A reinstalled host has run standalone before lateral invite, and the view of that time would let it serve at once.
func (reg *Registry) dropOwnView() error {
	err := reg.Process.FS.Remove(filepath.Join(reg.Process.DataDir(), ViewFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", local.ErrStateDir, err)
	}
	return nil
}

// NoteForeignDial ends the right to found when a node with another secret dials: its cluster misses a host at this
// address. Anyone can send such a dial, so it has no effect once there is a view.
func (hl *List) NoteForeignDial(from netip.Addr, why error) {
	_, foreign := errors.AsType[*secret.Other](why)
	if !foreign || hl.Replicator == nil || hl.Replicator.HasViews() || !hl.needsFoundingRight() || hl.foreignDialer() != "" {
		return
	}
	address := from.Unmap().String()
	hl.Registry.Founding.dialledBy.Store(&address)
	hl.Registry.updateMembership(func(m *membership) { m.DialledBy = address })
}

func (hl *List) foreignDialer() string {
	if address := hl.Registry.Founding.dialledBy.Load(); address != nil {
		return *address
	}
	return ""
}

// isMissedElsewhere reports whether a host of another cluster has dialled this one. Hosts get a corrected invitation
// one after the other, so the dial of a host that has followed since does not count.
func (hl *List) isMissedElsewhere() bool {
	address := hl.foreignDialer()
	return address != "" && !slices.ContainsFunc(hl.Net.Mesh.MemberList().Links(), func(l *mesh.Link) bool {
		host, _, _ := net.SplitHostPort(l.RemoteAddr().String())
		return host == address
	})
}

// needsFoundingRight is false for a host that stores no view, because each of its starts is a first one.
func (hl *List) needsFoundingRight() bool {
	return hl.Registry.Founding.origin != Unmanaged && hl.Persists
}

// mayFound reports whether the node, if it has no view, may found the first one.
func (hl *List) mayFound() bool {
	obstacle, _ := hl.foundingObstacle()
	return obstacle == ""
}

// foundingObstacle returns why the node may not found, as an OrderStatus has it. The answer changes as
// names are resolved and dialled.
func (hl *List) foundingObstacle() (obstacle, problem string) {
	const unreached = "this host has not reached its cluster yet"
	m := hl.StartMembership()
	named, unlinked := hl.invitedHosts()
	lacksRight := hl.needsFoundingRight() && !m.Founder && m.Views
	linked := len(hl.Net.Mesh.MemberList().Linked()) + 1
	switch {
	case hl.Net.Config.Witness, hl.Net.Config.Light, m.Rejoins, hl.LostView:
		return cache.ObstacleUnadmitted, unreached
	case m.predatesViews():
		return "", ""
	case len(hl.Net.Config.InvitedBy) > 0 && !named:
		return cache.ObstacleUnadmitted, unreached
	case lacksRight && hl.Registry.Founding.origin == Left:
		return cache.ObstacleLeft, "this host has left its cluster; lateral status says how to use it again"
	case hl.needsFoundingRight() && len(unlinked) == 0 && hl.isMissedElsewhere():
		return cache.ObstacleReinstalled, "the cluster of " + hl.foreignDialer() + ", which has another secret, misses a host at this address"
	case lacksRight:
		return cache.ObstacleNoState, "this host has lost its state directory, and waits for another host of cluster " + hl.Net.Cluster()
	case len(unlinked) > 0:
		return cache.ObstacleFounding, "waiting for " + strings.Join(unlinked, ", ") + ", which the invitation names too"
	case linked < hl.Net.Config.FoundingHosts:
		return cache.ObstacleFounding, fmt.Sprintf("waiting for %d of the %d hosts that a new cluster needs", hl.Net.Config.FoundingHosts-linked, hl.Net.Config.FoundingHosts)
	}
	return "", ""
}

// invitedHosts reports whether the invitation leads to this node, and returns its addresses and names at which
// a host is not linked. Each of those may have the data.
func (hl *List) invitedHosts() (named bool, unlinked []string) {
	for _, address := range hl.Net.Config.InvitedBy {
		own, complete := hl.checkInvitedAddress(address)
		named = named || own
		if !complete {
			unlinked = append(unlinked, address)
		}
	}
	return named, unlinked
}

// checkInvitedAddress reports whether an entry of the invitation leads to this node, and whether all other hosts behind it are linked.
func (hl *List) checkInvitedAddress(address string) (own, complete bool) {
	if slices.Contains(hl.Net.Config.DnsPeers, address) {
		return hl.Net.Discoverer.Behind(address)
	}
	led := hl.Net.Mesh.Dialer().Led(address)
	own = led == mesh.ToSelf || led == mesh.ToSelfOnly
	return own, own || hl.Net.Discoverer.LinkedAt(address)
}

// WhyUnadmitted returns the foundingObstacle of a node that has no view, and else nothing.
func (hl *List) WhyUnadmitted() (obstacle, problem string) {
	if !hl.IsUnadmitted() {
		return "", ""
	}
	return hl.foundingObstacle()
}

// WhyDatabasesUnready adds to the order's reason what a host without a view waits for.
func (hl *List) WhyDatabasesUnready() string {
	if _, problem := hl.WhyUnadmitted(); problem != "" {
		return problem
	}
	return hl.Replicator.Unready()
}

// FoundsViews is replication.Host.MayFound.
func (hl *List) FoundsViews() bool {
	return len(hl.Net.Mesh.Supervisor().OrderedRegions()) > 0 && hl.mayFound()
}

// HasMergedFiles is replication.Host.Merged. A build with views keeps the files of a member without a view only for
// regions of another mode.
func (hl *List) HasMergedFiles() bool {
	was := hl.StartMembership()
	return was.Met && was.Views
}
