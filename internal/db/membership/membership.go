// SPDX-License-Identifier: Apache-2.0

package membership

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

	"lateral/internal/base/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
)

// A membership is the content of cluster.json. It records which cluster the data directory belongs
// to, as configured in the node's first endpoint. It keeps the data of one installation out of
// another, and lets an invited node find its peers after the host that invited it is gone.
type membership struct {
	Cluster string              `json:"cluster"`         // "" for a standalone node
	Peers   map[string][]string `json:"peers,omitempty"` // host/service → addresses, for peers that also keep files
	Met     bool                `json:"met,omitempty"`   // the node has been connected to a peer at some time
	Views   bool                `json:"views,omitempty"` // the directory joined the cluster under a release that has views

	Removed bool `json:"removed,omitempty"` // the host has been removed from the list of hosts
	Reset   bool `json:"reset,omitempty"`   // the next start moves the directory to a backup name
	// Rejoins means that the host, after a reset, joins the same cluster under a new identity.
	Rejoins bool `json:"rejoins,omitempty"`

	Founder bool `json:"founder,omitempty"` // this host may found a new cluster; see founding.go
	// DialledBy is the address of a node with another secret that has dialled this host, which
	// keeps this host from founding a cluster.
	DialledBy string `json:"dialled_by,omitempty"`

	// FormerNames and Since tell the backups of this data from those of an earlier cluster; see
	// archive.Lineage.
	FormerNames []string  `json:"former_names,omitempty"`
	Since       time.Time `json:"since,omitzero"`
}

// predatesViews reports whether the record is in the format of release c582e3b, and belongs to a
// member of a cluster. That format has no view, so the members found their first view.
func (m membership) predatesViews() bool { return m.Met && !m.Views }

// inheritLineage records that the data directory continues the data that was describes, perhaps under
// a new cluster name.
func (m *membership) inheritLineage(was *membership) {
	m.FormerNames, m.Since = was.FormerNames, was.Since
	renamed := was.Cluster != "" && was.Cluster != m.Cluster
	if renamed && !slices.Contains(m.FormerNames, was.Cluster) {
		m.FormerNames = append(m.FormerNames, was.Cluster)
	}
}

// Lineage returns which cluster the node's data belongs to. It must be called after ClaimDataDir.
func (reg *Registry) Lineage() archive.Lineage {
	l := archive.Lineage{FormerNames: reg.membership.FormerNames, Since: reg.membership.Since}
	if c := reg.firstEndpoint(); c != nil && !c.Standalone {
		l.Cluster = endpoints.ClusterOf(c)
	}
	return l
}

// A Registry records which cluster the data directory belongs to, and whether it has the right to
// found one.
type Registry struct {
	Process    *nodeenv.Process
	membership membership // the record as it was at startup
	Recorder   membershipRecorder
	Founding   foundingState
	SQLWitness *witnessadmin.Admin // nil on a node without databases
}

// A membershipRecorder holds the state for writing cluster.json.
type membershipRecorder struct {
	Resetting atomic.Bool

	mu     sync.Mutex // guards the fields below; held while the file is written
	latest membership
	failed bool // the last write failed
}

const membershipFile = "cluster.json"

func readMembership(fsys vfs.FS, path string) (m membership, err error) {
	text, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return m, err
	}
	// The JSON decoder accepts invalid UTF-8, and would silently read a different key or cluster
	// name.
	if !utf8.Valid(text) {
		return m, errors.New("the file is damaged")
	}
	err = json.Unmarshal(text, &m)
	return m, err
}

func isInvited(c *ccf.Lateral) bool {
	return len(c.InvitedBy) > 0 && !endpoints.All(c.InvitedBy, isOwnAddress(c))
}

// WouldReplaceDataDir reports whether a node with this configuration would move dataDir to a backup name and
// start empty, only because it has been invited to another cluster.
func WouldReplaceDataDir(config *ccf.Config, dataDir string) bool {
	c := firstEndpointOf(config)
	if c == nil || !isInvited(c) || !nodeenv.Persists(config) {
		return false
	}
	was, err := readMembership(vfs.OS{}, filepath.Join(dataDir, membershipFile))
	return err == nil && !was.Reset && !was.Removed && was.Cluster != endpoints.ClusterOf(c)
}

// HasStayedAlone reports whether a data directory belongs to a cluster that has never had a second host.
func HasStayedAlone(dataDir, cluster string) bool {
	m, err := readMembership(vfs.OS{}, filepath.Join(dataDir, membershipFile))
	return err == nil && m.Cluster == cluster && m.Views && m.Founder && len(m.Peers) == 0
}

func (reg *Registry) firstEndpoint() *ccf.Lateral { return firstEndpointOf(reg.Process.CCF) }

func firstEndpointOf(config *ccf.Config) *ccf.Lateral {
	for _, a := range config.Auxiliaries {
		if a.Lateral != nil {
			return a.Lateral
		}
	}
	return nil
}

func (reg *Registry) recordsMembership() bool {
	return reg.Process.DataLock != nil && reg.firstEndpoint() != nil
}

// ClaimDataDir records that the data directory belongs to this node's cluster. If the directory
// holds data that must not enter that cluster, it is moved to a backup name first. The directory
// must be locked.
func (reg *Registry) ClaimDataDir() error {
	if p := reg.Process; p.StateDir != "" {
		if err := CheckWitness(p.FS, p.CCF, p.DataDir()); err != nil {
			return err
		}
	}
	if !reg.recordsMembership() {
		return nil
	}
	c := reg.firstEndpoint()
	reg.membership.Cluster = endpoints.ClusterOf(c)
	if c.Standalone {
		reg.membership.Cluster = ""
	}
	path := filepath.Join(reg.Process.DataDir(), membershipFile)
	was, err := readMembership(reg.Process.FS, path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// The directory is new. A start that was interrupted while replacing the directory may have
		// left this host's settings next to it.
		if err := reg.takeProposals(); err != nil {
			return err
		}
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
	case err != nil:
		reg.Process.Log.Warn("it is unknown which cluster the data belongs to; it is used", "file", path, "error", err)
	case was.Reset, was.Removed && was.Cluster != reg.membership.Cluster:
		// The host starts over, after a reset or after being removed. To rejoin the same cluster it
		// keeps the peers' addresses.
		reg.membership.Since = reg.Process.Wall().UTC()
		if was.Rejoins && was.Cluster == reg.membership.Cluster {
			reg.membership.Peers, reg.membership.Rejoins = was.Peers, true
			reg.membership.inheritLineage(&was)
		}
		if err := reg.setDataDirAside(); err != nil {
			return err
		}
	case was.Cluster == reg.membership.Cluster:
		reg.membership, reg.Recorder.latest = was, was
		reg.Process.ReadDataFile(membershipFile) // the file may never change, and must still be repaired
		reg.recordClaim()
		return nil
	case c.Standalone && len(was.Peers) > 0:
		return fmt.Errorf("the data in %s belongs to cluster %s, but this host is standalone and would serve it apart from %s: "+
			"name the cluster's cache.ccf or invitation, with which lateral leave takes it out; or choose another state directory",
			reg.Process.DataDir(), was.Cluster, strings.Join(textfmt.Redis.Names(slices.Sorted(maps.Keys(was.Peers))), ", "))
	case isInvited(c):
		// The data belongs to another cluster than the one that has invited this host.
		reg.membership.Since = reg.Process.Wall().UTC()
		if err := reg.setDataDirAside(); err != nil {
			return err
		}
	case reg.Founding.origin == Granted && len(was.Peers) == 0:
		reg.membership.inheritLineage(&was)
		if err := reg.dropOwnView(); err != nil {
			return err
		}
	default:
		// Files from a release without views have the data but no view, so this host may found the
		// cluster.
		reg.membership.Founder = !was.Views
		reg.membership.inheritLineage(&was)
	}
	reg.membership.Views = true
	reg.recordClaim()
	return nil
}

func (reg *Registry) recordClaim() {
	reg.Founding.acceptGrant(&reg.membership)
	reg.updateMembership(func(m *membership) { *m = reg.membership })
}

// setDataDirAside renames the data directory to a backup name with a timestamp, and creates and
// locks a new one. If the old data were merged with the cluster's, it could overwrite or flush the
// cluster's keys.
func (reg *Registry) setDataDirAside() error {
	if err := reg.stageProposals(); err != nil {
		return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
	}
	reg.Process.UnlockDataDir()
	reg.Process.DataLock = nil
	aside := reg.Process.DataDir() + archive.JoinSuffix + reg.Process.Wall().UTC().Format(archive.JoinTimeLayout)
	if err := reg.Process.FS.Rename(reg.Process.DataDir(), aside); err != nil {
		return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
	}
	reg.DropFlushes(aside)
	reg.forgetSQLPasswords()
	reg.Process.Log.Warn("this host starts as a new host; its previous data has been moved to a backup directory, and lateral restore brings back any keys", "kept_in", aside)
	if err := reg.Process.LockDataDir(); err != nil {
		return err
	}
	return reg.takeProposals()
}

// updateMembership applies change to the record, and writes the file if it is out of date. A
// failure is logged, and callers may ignore it, because a node keeps serving from memory when its
// disk is full.
func (reg *Registry) updateMembership(change func(*membership)) error {
	r := &reg.Recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.latest
	change(&r.latest)
	if !reg.recordsMembership() || (reflect.DeepEqual(was, r.latest) && !r.failed) {
		return nil
	}
	text, _ := json.Marshal(r.latest)
	err := reg.Process.WriteDataFile(membershipFile, append(text, '\n'), vfs.ReplaceFile)
	if err != nil && !r.failed {
		reg.Process.Log.Warn("the cluster and its addresses cannot be recorded; it is tried again", "dir", reg.Process.DataDir(), "error", err)
	}
	r.failed = err != nil
	return err
}

// Reset makes this host start as a new host the next time it starts. See package lateral.
func (reg *Registry) Reset(hl *List, rejoin bool) error {
	// Remember the addresses of all known members. Hosts of an unrelated cluster are not in this
	// host's view, and may not dial it again, so it has to find them itself.
	peers := map[string][]string{}
	if hl != nil && rejoin {
		peers = hl.Owner.MemberAddresses()
	}
	err := reg.updateMembership(func(m *membership) {
		maps.Copy(peers, m.Peers)
		m.Reset, m.Rejoins, m.Peers = true, rejoin, peers
	})
	if err != nil {
		reg.updateMembership(func(m *membership) { m.Reset, m.Rejoins = false, reg.membership.Rejoins })
	}
	reg.Recorder.Resetting.Store(err == nil)
	if err == nil {
		reg.forgetSQLPasswords()
	}
	return err
}

// isOwnAddress returns a function that reports whether an address is the endpoint's own. That is
// needed because the first node of a cluster may be given the invitation that it has issued itself.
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

// invitedBy returns the addresses in the invitation, without its DNS names, which are in DnsPeers.
func (hl *List) invitedBy() []string {
	return slices.DeleteFunc(slices.Clone(hl.Net.Config.InvitedBy), func(a string) bool { return slices.Contains(hl.Net.Config.DnsPeers, a) })
}

// Required returns an address from the invitation that counts as a missing peer until this node has
// connected to any peer. This keeps a node that cannot reach its cluster from looking like a
// complete cluster.
func (hl *List) Required() []string {
	invited := hl.invitedBy()
	if hl.StartMembership().Met || hl.Net.Linkings.Load() > 0 {
		return nil
	}
	return invited[:min(len(invited), 1)]
}

func (hl *List) isFirst() bool { return hl.Net.Config == hl.Registry.firstEndpoint() }

// StartMembership returns the membership record as of startup. It is empty for all but the node's
// first endpoint.
func (hl *List) StartMembership() membership {
	if hl.isFirst() {
		return hl.Registry.membership
	}
	return membership{}
}

// membershipInterval is how often the membership record is refreshed.
const membershipInterval = time.Second

// KeepMembership keeps the peers in the membership record up to date until ctx is done.
func (hl *List) KeepMembership(ctx context.Context) {
	if hl.Net.Config.Standalone || !hl.isFirst() || !hl.Registry.recordsMembership() {
		return
	}
	for ctx.Err() == nil {
		hl.Registry.updateMembership(hl.refreshRecord)
		sleep.For(ctx, sleep.Aligned(membershipInterval))
	}
	hl.Registry.updateMembership(hl.refreshRecord)
}

// refreshRecord updates m with the peers' current addresses, and drops the peers that have been
// forgotten.
func (hl *List) refreshRecord(m *membership) {
	if m.Reset {
		return
	}
	m.Met = m.Met || hl.Net.Linkings.Load() > 0
	m.Founder = m.Founder && len(hl.All()) < 2
	// Keep the recorded addresses while the node has no other source of them.
	if (m.Rejoins && !m.Met) || (hl.LostView && !hl.Replicator.HasView()) {
		return
	}
	m.Removed = hl.IsRemoved()
	// Rebuild the peers from the members that persist cache regions and the permanent hosts in the
	// view.
	known := map[string][]string{}
	maps.Copy(known, m.Peers)
	maps.Copy(known, hl.Owner.MemberAddresses())
	m.Peers = map[string][]string{}
	for _, name := range hl.Owner.StoredNames() {
		m.Peers[name] = known[name]
	}
	for _, h := range hl.All() {
		if h.Listed && !h.Self && !h.Ephemeral {
			m.Peers[h.Name] = h.Addrs
		}
	}
	if len(m.Peers) == 0 {
		m.Peers = nil
	}
	peers := m.Peers
	hl.recordedPeers.Store(&peers)
}

// proposalsFile returns the path of the file that holds the host's settings while its data
// directory is being replaced. The file is next to that directory, so that a start that fails or
// crashes midway does not lose a password.
func (reg *Registry) proposalsFile() string { return reg.Process.DataDir() + ".proposals" }

// stageProposals saves the host's settings and users outside its data directory, before that
// directory is replaced. It does nothing if there are none.
func (reg *Registry) stageProposals() error {
	entries, err := ReadShared(reg.Process.FS, reg.Process.DataDir())
	if err != nil {
		reg.Process.Log.Warn("the settings and users that this host has had cannot be read, so only the cluster's count", "dir", reg.Process.DataDir(), "error", err)
	}
	if len(entries) == 0 {
		return nil
	}
	return vfs.ReplaceFile(reg.Process.FS, reg.proposalsFile(), settingstore.ProposalFile(witnessadmin.WithoutWitness(entries)))
}

// takeProposals moves the settings in proposalsFile, if it exists, into the new data directory.
func (reg *Registry) takeProposals() error {
	file, err := vfs.ReadFile(reg.Process.FS, reg.proposalsFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(file) > 0 {
		err = vfs.ReplaceFile(reg.Process.FS, filepath.Join(reg.Process.DataDir(), SharedFile), file)
	}
	if err == nil {
		err = reg.Process.FS.Remove(reg.proposalsFile())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
	}
	return nil
}

// SharedFile is the name of the file in the data directory that holds the shared settings.
const SharedFile = "settings"

// ReadShared returns the shared settings stored in a data directory. A missing file means no
// settings.
func ReadShared(files vfs.FS, dataDir string) ([]settingstore.Entry, error) {
	file, err := vfs.ReadFile(files, filepath.Join(dataDir, SharedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return settingstore.DecodeFile(file)
}

// DropFlushes deletes the copies of flushed databases that dataDir retains. It is meant for a
// directory that is being moved to a backup name, where they would never expire.
func (reg *Registry) DropFlushes(dataDir string) {
	if err := vfs.RemoveAll(reg.Process.FS, filepath.Join(dataDir, archive.FlushedDirName)); err != nil {
		reg.Process.Log.Warn("flushed data cannot be deleted", "error", err)
	}
}
