// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/ccf"
	"lateral/internal/mesh"
	"lateral/internal/mesh/repair"
	"lateral/internal/sleep"
	"lateral/internal/vfs"
)

// A membership says which cluster the data directory belongs to, by the node's first endpoint. It keeps the data
// of one installation out of another, and lets an invited node find its peers when the host that invited it is gone.
type membership struct {
	Cluster string              `json:"cluster"`         // "" is that of a standalone node
	Peers   map[string][]string `json:"peers,omitempty"` // host/service → addresses, of those that keep files too
	Met     bool                `json:"met,omitempty"`   // there has been a link
	Views   bool                `json:"views,omitempty"` // the directory entered the cluster under a build that has views
}

const (
	membershipFile = "cluster.json"
	// membershipInterval is how often the record is renewed, and addresses without a known peer are tried.
	membershipInterval = time.Second
)

func (n *Node) firstEndpoint() *ccf.Lateral {
	for _, a := range n.ccf.Auxiliaries {
		if a.Lateral != nil {
			return a.Lateral
		}
	}
	return nil
}

func (n *Node) recordsMembership() bool {
	return n.dataLock != nil && n.firstEndpoint() != nil
}

// claimDataDir makes the locked data directory that of this node's cluster.
func (n *Node) claimDataDir() error {
	if !n.recordsMembership() {
		return nil
	}
	c := n.firstEndpoint()
	n.membership.Cluster = clusterOf(c)
	if c.Standalone {
		n.membership.Cluster = ""
	}
	path := filepath.Join(n.dataDir(), membershipFile)
	var was membership
	text, err := vfs.ReadFile(n.fs, path)
	if err == nil {
		err = json.Unmarshal(text, &was)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		n.log.Warn("it is unknown which cluster the data belongs to; it is used", "file", path, "error", err)
	case was.Cluster == n.membership.Cluster:
		n.membership = was
		return nil
	case c.Standalone && len(was.Peers) > 0:
		return fmt.Errorf("the data in %s belongs to cluster %s, but this node is standalone and would serve it apart from %s: "+
			"name the cluster's cache.ccf or invitation; or choose another state directory; or, to leave the cluster with the data, remove %s",
			n.dataDir(), was.Cluster, strings.Join(slices.Sorted(maps.Keys(was.Peers)), ", "), path)
	case len(c.InvitedBy) > 0 && !all(c.InvitedBy, isOwnAddress(c)):
		if err := n.setDataDirAside(); err != nil {
			return err
		}
	}
	n.membership.Views = true
	n.saveMembership(n.membership)
	return nil
}

// setDataDirAside leaves a new directory locked. Merged with the cluster's, old data could replace its keys, or
// flush them.
func (n *Node) setDataDirAside() error {
	n.unlockDataDir()
	n.dataLock = nil
	aside := n.dataDir() + ".before-join-" + n.wall().UTC().Format("20060102T150405.000Z")
	if err := n.fs.Rename(n.dataDir(), aside); err != nil {
		return fmt.Errorf("%w: %w", ErrStateDir, err)
	}
	n.log.Warn("this node joins a cluster and takes its data; what it has held before is set aside, and can be removed", "kept_in", aside)
	return n.lockDataDir()
}

// saveMembership only logs a failure, since a node goes on from memory when its disk is full.
func (n *Node) saveMembership(m membership) (saved bool) {
	text, _ := json.Marshal(m)
	err := vfs.ReplaceFile(n.fs, filepath.Join(n.dataDir(), membershipFile), append(text, '\n'))
	if err != nil && !n.membershipFailed {
		n.log.Warn("the cluster and its addresses cannot be recorded; it is tried again", "dir", n.dataDir(), "error", err)
	}
	n.membershipFailed = err != nil
	return err == nil
}

// isOwnAddress returns a test for the addresses of the endpoint itself: the first node may be given its own invitation.
func isOwnAddress(c *ccf.Lateral) func(string) bool {
	own, _ := net.InterfaceAddrs()
	return func(address string) bool {
		a, err := netip.ParseAddrPort(address)
		return err == nil && int(a.Port()) == c.TcpListenerPort && slices.ContainsFunc(own, func(o net.Addr) bool {
			p, err := netip.ParsePrefix(o.String())
			return err == nil && p.Addr() == a.Addr()
		})
	}
}

// mayFound reports whether the node, if it has no view, may found the first one. An invitation says that the
// cluster exists elsewhere, unless it leads to this node. The answer changes as names are resolved and dialled.
func (e *endpoint) mayFound() bool {
	switch {
	case e.c.Witness:
		return false
	case len(e.c.InvitedBy) == 0, e.startMembership().predatesViews():
		return true
	}
	return e.isInviter()
}

// isInviter reports whether the invitation leads to this node. A name may stand for all containers of a
// cluster. Each of the others may have the data, so all must be linked.
func (e *endpoint) isInviter() bool {
	if literal := e.invitedBy(); len(literal) > 0 {
		led := e.mesh.Dialer().Led(literal[0])
		return led == mesh.ToSelf || led == mesh.ToSelfOnly
	}
	return e.disc.AmongLinked(e.c.InvitedBy)
}

// invitedBy returns the addresses of the invitation. Its names are in DnsPeers.
func (e *endpoint) invitedBy() []string {
	return slices.DeleteFunc(slices.Clone(e.c.InvitedBy), func(a string) bool { return slices.Contains(e.c.DnsPeers, a) })
}

// required returns the address that counts as a missing peer until there has been a link. So a node that
// cannot reach its cluster does not pass for a whole one.
func (e *endpoint) required(m membership) []string {
	invited := e.invitedBy()
	if m.Met {
		return nil
	}
	return invited[:min(len(invited), 1)]
}

// unidentified is mesh.Config.Unidentified. The inviting host counts until the first link even if it refuses
// connections: it may be restarting, while hosts that this node cannot know of go on with the data.
func (e *endpoint) unidentified() string {
	for _, address := range e.required(e.startMembership()) {
		if e.linkings.Load() == 0 && e.mesh.Dialer().Led(address) == mesh.NotYet {
			return address
		}
	}
	if e.java == nil {
		return ""
	}
	return e.java.links.Unidentified()
}

func (e *endpoint) isFirst() bool { return e.c == e.n.firstEndpoint() }

// startMembership returns the record with which the endpoint starts.
func (e *endpoint) startMembership() membership {
	if e.isFirst() {
		return e.n.membership
	}
	return membership{}
}

// keepMembership records the peers, and looks for those of an invited node, until ctx ends.
func (e *endpoint) keepMembership(ctx context.Context) {
	records := e.isFirst() && e.n.recordsMembership()
	if e.c.Standalone || (!records && len(e.c.InvitedBy) == 0) {
		return
	}
	m := e.startMembership()
	saved := m
	record := func() {
		m = e.renew(m)
		if records && (!reflect.DeepEqual(m, saved) || e.n.membershipFailed) && e.n.saveMembership(m) {
			saved = m
		}
	}
	for ctx.Err() == nil {
		record()
		if len(e.c.InvitedBy) > 0 {
			e.disc.Suggest(append(e.required(m), e.listening(ctx, e.unclaimed(m))...))
		}
		sleep.For(ctx, membershipInterval)
	}
	record()
}

// renew returns the record with today's addresses, and without peers that have been forgotten.
func (e *endpoint) renew(was membership) membership {
	m := membership{Cluster: was.Cluster, Views: was.Views, Met: was.Met || e.linkings.Load() > 0, Peers: map[string][]string{}}
	known := map[string][]string{}
	maps.Copy(known, was.Peers)
	for _, peer := range e.disc.Members() {
		if peer.ID != 0 && !peer.Stale && len(peer.Addrs) > 0 {
			known[peer.Host+"/"+peer.Service] = peer.Addrs
			known[repair.TwinName(peer.Host, peer.Service, peer.Addrs[0])] = peer.Addrs
		}
	}
	for _, peer := range e.repairer.Members() {
		m.Peers[peer.Name] = known[peer.Name]
	}
	if len(m.Peers) == 0 {
		m.Peers = nil
	}
	return m
}

// unclaimed returns the recorded and invited addresses at which no peer is known.
func (e *endpoint) unclaimed(m membership) []string {
	list := e.invitedBy()
	for _, addresses := range m.Peers {
		list = append(list, addresses...)
	}
	slices.Sort(list)
	list = slices.Compact(list)
	for _, peer := range e.disc.Members() {
		list = slices.DeleteFunc(list, func(a string) bool { return peer.ID != 0 && slices.Contains(peer.Addrs, a) })
	}
	return slices.DeleteFunc(list, isOwnAddress(e.c))
}

// listening returns the addresses that accept a connection. The others are not given to the mesh, which would report
// them as missing for good.
func (e *endpoint) listening(ctx context.Context, addresses []string) []string {
	ctx, cancel := context.WithTimeout(ctx, membershipInterval/2)
	defer cancel()
	open := make([]string, len(addresses))
	var dials sync.WaitGroup
	for i, address := range addresses {
		dials.Go(func() {
			if conn, err := e.n.network.Dial(ctx, address); err == nil {
				conn.Close()
				open[i] = address
			}
		})
	}
	dials.Wait()
	return slices.DeleteFunc(open, func(a string) bool { return a == "" })
}
