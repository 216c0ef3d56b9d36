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
	"sync/atomic"
	"time"
	"unicode/utf8"

	"lateral/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/repair"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
)

// A membership says which cluster the data directory belongs to, by the node's first endpoint. It keeps the data
// of one installation out of another, and lets an invited node find its peers when the host that invited it is gone.
type membership struct {
	Cluster string              `json:"cluster"`         // "" is that of a standalone node
	Peers   map[string][]string `json:"peers,omitempty"` // host/service → addresses, of those that keep files too
	Met     bool                `json:"met,omitempty"`   // there has been a link
	Views   bool                `json:"views,omitempty"` // the directory entered the cluster under a build that has views

	Removed bool `json:"removed,omitempty"` // the host is off the list of hosts
	Reset   bool `json:"reset,omitempty"`   // the next start sets the directory aside
	Rejoins bool `json:"rejoins,omitempty"` // the host has been in the cluster under another identity

	Founder   bool   `json:"founder,omitempty"`    // the directory has the right to found; see founding.go
	DialledBy string `json:"dialled_by,omitempty"` // the address of a node with another secret that has ended that right
}

// A membershipRecorder writes the file.
type membershipRecorder struct {
	resetting atomic.Bool

	mu     sync.Mutex // guards what follows, and is held during a write
	latest membership
	failed bool // the last write
}

const membershipFile = "cluster.json"

func readMembership(fsys vfs.FS, path string) (m membership, err error) {
	text, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return m, err
	}
	if !utf8.Valid(text) { // which the decoder lets pass, as another key or another cluster's name
		return m, errors.New("the file is damaged")
	}
	err = json.Unmarshal(text, &m)
	return m, err
}

func isInvited(c *ccf.Lateral) bool {
	return len(c.InvitedBy) > 0 && !all(c.InvitedBy, isOwnAddress(c))
}

// JoinsAnew reports whether a node with a configuration would set a data directory aside only because it is invited.
func JoinsAnew(config *ccf.Config, dataDir string) bool {
	c := firstEndpointOf(config)
	if c == nil || !isInvited(c) || !Persists(config) {
		return false
	}
	was, err := readMembership(vfs.OS{}, filepath.Join(dataDir, membershipFile))
	return err == nil && !was.Reset && !was.Removed && was.Cluster != clusterOf(c)
}

// HasStayedAlone reports whether a data directory belongs to a cluster that has never had a second host.
func HasStayedAlone(dataDir, cluster string) bool {
	m, err := readMembership(vfs.OS{}, filepath.Join(dataDir, membershipFile))
	return err == nil && m.Cluster == cluster && m.Views && m.Founder && len(m.Peers) == 0
}

func (n *Node) firstEndpoint() *ccf.Lateral { return firstEndpointOf(n.ccf) }

func firstEndpointOf(config *ccf.Config) *ccf.Lateral {
	for _, a := range config.Auxiliaries {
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
	was, err := readMembership(n.fs, path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		n.log.Warn("it is unknown which cluster the data belongs to; it is used", "file", path, "error", err)
	case was.Reset, was.Removed && was.Cluster != n.membership.Cluster:
		if was.Rejoins && was.Cluster == n.membership.Cluster {
			n.membership.Peers, n.membership.Rejoins = was.Peers, true
		}
		if err := n.setDataDirAside(); err != nil {
			return err
		}
	case was.Cluster == n.membership.Cluster:
		n.membership, n.recorder.latest = was, was
		n.recordClaim()
		return nil
	case c.Standalone && len(was.Peers) > 0:
		return fmt.Errorf("the data in %s belongs to cluster %s, but this host is standalone and would serve it apart from %s: "+
			"name the cluster's cache.ccf or invitation, with which lateral leave takes it out; or choose another state directory",
			n.dataDir(), was.Cluster, strings.Join(textfmt.Redis.Names(slices.Sorted(maps.Keys(was.Peers))), ", "))
	case isInvited(c):
		if err := n.setDataDirAside(); err != nil {
			return err
		}
	case n.founding.origin == Granted && len(was.Peers) == 0:
		if err := n.dropOwnView(); err != nil {
			return err
		}
	default:
		n.membership.Founder = !was.Views // the files have the data, but no view
	}
	n.membership.Views = true
	n.recordClaim()
	return nil
}

func (n *Node) recordClaim() {
	n.founding.acceptGrant(&n.membership)
	n.updateMembership(func(m *membership) { *m = n.membership })
}

// setDataDirAside leaves a new directory locked. Merged with the cluster's, old data could replace its keys, or
// flush them.
func (n *Node) setDataDirAside() error {
	n.unlockDataDir()
	n.dataLock = nil
	aside := n.dataDir() + archive.JoinSuffix + n.wall().UTC().Format(archive.JoinTimeLayout)
	if err := n.fs.Rename(n.dataDir(), aside); err != nil {
		return fmt.Errorf("%w: %w", ErrStateDir, err)
	}
	n.dropFlushes(aside)
	n.log.Warn("this host starts as a new host; what it has held before is set aside, and lateral restore brings back any keys", "kept_in", aside)
	if err := n.lockDataDir(); err != nil {
		return err
	}
	return n.bringSettings(aside)
}

// updateMembership changes the record, and writes it if it differs from the file. A failure is logged, since a
// node goes on from memory when its disk is full.
func (n *Node) updateMembership(change func(*membership)) error {
	r := &n.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.latest
	change(&r.latest)
	if !n.recordsMembership() || (reflect.DeepEqual(was, r.latest) && !r.failed) {
		return nil
	}
	text, _ := json.Marshal(r.latest)
	err := vfs.ReplaceFile(n.fs, filepath.Join(n.dataDir(), membershipFile), append(text, '\n'))
	if err != nil && !r.failed {
		n.log.Warn("the cluster and its addresses cannot be recorded; it is tried again", "dir", n.dataDir(), "error", err)
	}
	r.failed = err != nil
	return err
}

// Reset makes the next start that of a new host. See package lateral.
func (n *Node) Reset(rejoin bool) error {
	// The hosts of an unrelated history are in no list of this one, and may not dial it again.
	peers := map[string][]string{}
	if e := n.orderedEndpoint(); e != nil && rejoin {
		peers = e.memberAddresses()
	}
	err := n.updateMembership(func(m *membership) {
		maps.Copy(peers, m.Peers)
		m.Reset, m.Rejoins, m.Peers = true, rejoin, peers
	})
	if err != nil {
		n.updateMembership(func(m *membership) { m.Reset, m.Rejoins = false, n.membership.Rejoins })
	}
	n.recorder.resetting.Store(err == nil)
	return err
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

// invitedBy returns the addresses of the invitation. Its names are in DnsPeers.
func (e *endpoint) invitedBy() []string {
	return slices.DeleteFunc(slices.Clone(e.c.InvitedBy), func(a string) bool { return slices.Contains(e.c.DnsPeers, a) })
}

// required returns the address that counts as a missing peer until there has been a link. So a node that
// cannot reach its cluster does not pass for a whole one.
func (e *endpoint) required() []string {
	invited := e.invitedBy()
	if e.startMembership().Met || e.linkings.Load() > 0 {
		return nil
	}
	return invited[:min(len(invited), 1)]
}

// unidentified is mesh.Config.Unidentified. The inviting host counts until the first link even if it refuses
// connections: it may be restarting, while hosts that this node cannot know of go on with the data.
func (e *endpoint) unidentified() string {
	for _, address := range e.required() {
		if e.mesh.Dialer().Led(address) == mesh.NotYet {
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

// membershipInterval is how often the record is renewed.
const membershipInterval = time.Second

// keepMembership records the peers until ctx ends.
func (e *endpoint) keepMembership(ctx context.Context) {
	if e.c.Standalone || !e.isFirst() || !e.n.recordsMembership() {
		return
	}
	for ctx.Err() == nil {
		e.n.updateMembership(e.renew)
		sleep.For(ctx, membershipInterval)
	}
	e.n.updateMembership(e.renew)
}

// renew gives the record today's addresses, and drops the peers that have been forgotten.
func (e *endpoint) renew(m *membership) {
	if m.Reset {
		return
	}
	m.Met = m.Met || e.linkings.Load() > 0
	m.Founder = m.Founder && len(e.hosts()) < 2
	if (m.Rejoins && !m.Met) || (e.lostView && !e.order.HasViews()) { // it has no other source of addresses yet
		return
	}
	m.Removed = e.isRemoved()
	known := map[string][]string{}
	maps.Copy(known, m.Peers)
	maps.Copy(known, e.memberAddresses())
	m.Peers = map[string][]string{}
	for _, peer := range e.storedMembers() {
		m.Peers[peer.Name] = known[peer.Name]
	}
	for _, h := range e.hosts() {
		if h.Listed && !h.Self && !h.Ephemeral {
			m.Peers[h.Name] = h.Addrs
		}
	}
	if len(m.Peers) == 0 {
		m.Peers = nil
	}
	peers := m.Peers
	e.recordedPeers.Store(&peers)
}

// memberAddresses returns those of the members that discovery knows, by both of the names that a record may have.
func (e *endpoint) memberAddresses() map[string][]string {
	known := map[string][]string{}
	for _, peer := range e.disc.Members() {
		if peer.ID != 0 && !peer.Stale && len(peer.Addrs) > 0 {
			known[peer.Host+"/"+peer.Service] = peer.Addrs
			known[repair.TwinName(peer.Host, peer.Service, peer.Addrs[0])] = peer.Addrs
		}
	}
	return known
}

// keys is mesh.Config.Keys.
func (e *endpoint) keys() (sum int64) {
	if e.c.Witness || e.c.Light {
		return -1
	}
	for _, r := range e.n.regions.all() {
		sum += int64(r.Status().Elements)
	}
	return sum
}
