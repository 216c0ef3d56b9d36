// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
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

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/cluster/secret"
)

// Founding a cluster means creating its first view. A host without a view cannot tell whether its
// cluster is new or has data on hosts that are down. It therefore founds a cluster only if all of
// the following hold, and otherwise waits for a host that has a view:
//
//   - If it has an invitation, the invitation lists this host, and all other hosts listed there are
//     connected.
//   - At least FoundingHosts hosts are connected, counting this one.
//   - If its configuration was written by lateral invite, join or leave, its data directory has the
//     right to found. That right is granted at one start only, and is lost if the directory is
//     lost.
//   - Since that grant, no host with a different cluster secret has dialled this host, unless that
//     host has connected successfully in the meantime.
//   - If it has an exact region, the conditions of whyExactWaits hold.

// An Origin says how a node's configuration was created.
type Origin int

// The origins.
const (
	// Unmanaged means that an operator or a program wrote the configuration. The node needs no
	// permission to found a cluster.
	Unmanaged Origin = iota
	// Entered means that lateral invite or lateral join wrote it, and the node has started with it
	// before.
	Entered
	// Granted means that lateral invite or lateral join wrote it since the last start. This start
	// gets the right to found a cluster.
	Granted
	Left // written by lateral leave
)

type originKey struct{}

// WithOrigin returns a context that carries o. Pass it when opening a node whose configuration is
// not Unmanaged.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// foundingState holds the state, other than cluster.json, that decides whether this host may found
// a new cluster.
type foundingState struct {
	origin Origin
	// dialledBy is a copy of membership.DialledBy that can be read without waiting for a disk
	// write.
	dialledBy atomic.Pointer[string]
	// Settled is true once the settings that this host brought along have been adopted by its
	// cluster, or dropped.
	Settled atomic.Bool
}

func (f *foundingState) Open(ctx context.Context) { f.origin, _ = ctx.Value(originKey{}).(Origin) }

// acceptGrant records in m that this host may found a cluster, if lateral invite or lateral join
// has run since the last start.
func (f *foundingState) acceptGrant(m *membership) {
	if f.origin == Granted {
		m.Founder, m.DialledBy = true, ""
	}
	f.dialledBy.Store(new(m.DialledBy))
}

// dropOwnView deletes the view file of a host that has been running alone. The host keeps its keys,
// but must meet the usual conditions for founding its new cluster. That matters for a reinstalled
// host, which runs standalone until lateral invite. With the view from that time, it would serve at
// once instead of looking for its cluster.
func (reg *Registry) dropOwnView() error {
	err := reg.Process.FS.Remove(filepath.Join(reg.Process.DataDir(), ViewFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
	}
	return nil
}

// DropViewIfAlone deletes the view file of a host without peers, whose data files are about to be
// moved away on purpose. With the view, a later start would report those files as missing.
func (reg *Registry) DropViewIfAlone() error {
	m, err := readMembership(reg.Process.FS, filepath.Join(reg.Process.DataDir(), membershipFile))
	if err != nil || len(m.Peers) > 0 {
		return nil
	}
	return reg.dropOwnView()
}

// NoteForeignDial revokes this host's right to found a cluster when a node with a different secret
// dials it. Such a dial suggests that an existing cluster is missing a host at this address. Anyone
// can make such a connection, so it has no effect once this host has a view.
func (hl *List) NoteForeignDial(from netip.Addr, why error) {
	_, foreign := errors.AsType[*secret.Other](why)
	if !foreign || hl.Replicator == nil || hl.Replicator.HasView() || !hl.needsFoundingRight() || hl.foreignDialer() != "" {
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

// isMissedElsewhere reports whether a host with a different cluster secret has dialled this host,
// which suggests that another cluster expects a host here. The dial does not count if that host is
// connected now: while a new invitation is being rolled out, hosts briefly have different secrets.
func (hl *List) isMissedElsewhere() bool {
	address := hl.foreignDialer()
	return address != "" && !slices.ContainsFunc(hl.Net.Mesh.MemberList().Links(), func(l *mesh.Link) bool {
		host, _, _ := net.SplitHostPort(l.RemoteAddr().String())
		return host == address
	})
}

// needsFoundingRight reports whether this host may found a cluster only if lateral invite or
// lateral join has given it that right. A host that does not persist its view is exempt, because
// every start is like its first.
func (hl *List) needsFoundingRight() bool {
	return hl.Registry.Founding.origin != Unmanaged && hl.Persists
}

// mayFound reports whether the node, if it has no view, may found the first one.
func (hl *List) mayFound() bool {
	obstacle, _ := hl.foundingObstacle()
	return obstacle == ""
}

// foundingObstacle returns why this host may not found a cluster, as one of the cache.Obstacle
// codes and a message for the operator. Both are empty if it may. The answer changes as names are
// resolved and hosts are dialled.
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
		return cache.ObstacleLeft, "this host has left its cluster; lateral join or lateral invite gives it a new one"
	case hl.needsFoundingRight() && len(unlinked) == 0 && hl.isMissedElsewhere():
		return cache.ObstacleReinstalled, "the cluster of " + hl.foreignDialer() + ", which has another secret, expects a host at this address"
	case lacksRight:
		return cache.ObstacleNoState, "this host has lost its state directory, and waits for another host of cluster " + hl.Net.Cluster()
	case len(unlinked) > 0:
		return cache.ObstacleFounding, "waiting for " + strings.Join(unlinked, ", ") + ", which the invitation also lists"
	case linked < hl.Net.Config.FoundingHosts:
		return cache.ObstacleFounding, fmt.Sprintf("waiting for %d of the %d hosts that a new cluster needs", hl.Net.Config.FoundingHosts-linked, hl.Net.Config.FoundingHosts)
	}
	for i := range hl.Net.Process.CCF.Regions {
		if why := hl.whyExactWaits(&hl.Net.Process.CCF.Regions[i]); why != "" {
			return cache.ObstacleFounding, why
		}
	}
	return "", ""
}

// whyExactWaits returns why an exact region keeps this host from founding a cluster, or "". A second
// cluster would grant the same locks again, so the host needs the region's number of Founders. Without
// that setting it needs company, and a link to every peer that may belong to an existing cluster.
func (hl *List) whyExactWaits(r *ccf.Region) string {
	if !r.Exact || hl.Net.Config.Standalone || (r.Founders == 0 && hl.needsFoundingRight()) {
		return ""
	}
	founders, twoHosts := 1, false
	for _, p := range hl.Net.Mesh.MemberList().Linked() {
		// A peer with another mode counts too, so that this host gets ready during a change of modes.
		if p.Mode(r.Name) != "" {
			founders++
			twoHosts = twoHosts || !strings.HasPrefix(p.Name(), hl.Net.Process.Host+"/")
		}
	}
	// Two processes on one host find each other even if the host is partitioned. And two processes that
	// remember nothing may have restarted behind a partition from a third.
	needed := 3
	if twoHosts && hl.Net.Process.StateDir != "" {
		needed = 2
	}
	if needed = cmp.Or(r.Founders, needed); founders < needed {
		return fmt.Sprintf("exact region %s needs more processes to found a cluster than the %d that are linked; start the others, set Founders to the number that you run, or run lateral takeover", r.Name, founders)
	}
	if r.Founders != 0 {
		return ""
	}
	missing := cmp.Or(hl.Owner.RememberedMissing(), hl.Net.Discoverer.Unanswered(), hl.Net.Mesh.Dialer().Unlinked(true))
	if missing == "" {
		return ""
	}
	return "waiting for " + missing + ", which may be serving exact region " + r.Name + "; if it is permanently gone, run lateral takeover"
}

// invitedHosts reports whether the invitation lists this node, and returns the invitation's
// addresses and DNS names at which some host is not connected. Any of those hosts may have the
// data.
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

// checkInvitedAddress reports whether an address or DNS name from the invitation resolves to this
// node, and whether all other hosts that it resolves to are connected.
func (hl *List) checkInvitedAddress(address string) (own, complete bool) {
	if slices.Contains(hl.Net.Config.DnsPeers, address) {
		return hl.Net.Discoverer.DNSCoverage(address)
	}
	led := hl.Net.Mesh.Dialer().DialOutcome(address)
	own = led == mesh.OutcomeSelf || led == mesh.OutcomeSelfViaProxy
	return own, own || hl.Net.Discoverer.LinkedAt(address)
}

// WhyUnadmitted returns why a node without a view may not found a cluster. Both results are empty
// if it has a view or may found one.
func (hl *List) WhyUnadmitted() (obstacle, problem string) {
	if !hl.IsUnadmitted() {
		return "", ""
	}
	return hl.foundingObstacle()
}

// WhyDatabasesUnready returns why the databases cannot serve: what a host without a view is waiting
// for, or else the replicator's reason.
func (hl *List) WhyDatabasesUnready() string {
	if _, problem := hl.WhyUnadmitted(); problem != "" {
		return problem
	}
	return hl.Replicator.Unready()
}

// FoundsViews reports whether this host has databases and may create the first view; see
// replication.Host.MayFound.
func (hl *List) FoundsViews() bool {
	return hl.Net.Mesh.Catalog().HasOrdered() && hl.mayFound()
}

// HasMergedFiles reports whether the files date from a time when the regions had another mode, such
// as Mode=replicate. It is meaningful only for a host without a view: a change of mode is the only
// way for a cluster member on a release with views to have files but no view.
func (hl *List) HasMergedFiles() bool {
	was := hl.StartMembership()
	return was.Met && was.Views
}
