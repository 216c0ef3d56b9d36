// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/localdb"
	"lateral/internal/db/membership"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/persist"
)

// orderedConfigs yields the settings of the databases that the endpoint has or may create.
func (e *endpoint) orderedConfigs(yield func(*ccf.Region) bool) {
	c := e.n.local.CCF
	for _, list := range [][]ccf.Region{{c.Default}, c.Regions, c.OnDemand} {
		for i := range list {
			r := &list[i]
			if r.Mode == ccf.ModeOrdered && slices.Contains(r.Auxiliaries, e.name) && !yield(r) {
				return
			}
		}
	}
}

// hasOrderedConfig reports whether the settings of any of the endpoint's databases match.
func (e *endpoint) hasOrderedConfig(match func(*ccf.Region) bool) bool {
	for r := range e.orderedConfigs {
		if match(r) {
			return true
		}
	}
	return false
}

// orderedFiles returns the store of data files, or nil if none of the endpoint's databases is
// persistent.
func (e *endpoint) orderedFiles() *persist.Store {
	if !e.hasOrderedConfig(func(r *ccf.Region) bool { return r.Persist }) {
		return nil
	}
	return e.n.persistence.store
}

// openReplicator configures the replicator of the databases, and gives it the view that was saved
// on disk. It must run before loadFiles.
func (n *Node) openReplicator() error {
	e := n.orderedEndpoint()
	if e == nil {
		return nil
	}
	h := replication.Host{
		Name: n.local.Host + "/" + n.local.Service, Witness: e.c.Witness, Ephemeral: true,
		Discovery: cmp.Or(e.repairConfig().Settle, mesh.SettleTime), Copy: &n.dbs, Records: e.replicationLog,
		Spare: n.local.Limiter.BacklogLimit,
		HasIP: n.local.HasIP, MayFound: e.hosts.FoundsViews, Awaits: e.whyNotFounding, Room: n.dbs.Room, LacksRoom: n.local.Limiter.HasShortfall,
		CommonAhead: n.commonAhead, PrimaryClock: e.followClock, Leads: n.local.Time.SetPrimary,
	}
	h.HasOwnLinkTimeout = e.c.Where["LinkTimeout"] != ccf.Pos{}
	h.MayGrant, h.PeerRoom, h.WorkRoom = e.mayGrant, n.dbs.SetPeerRoom, n.local.Limiter.Budget.OwnWorkMemory
	// Only lateral run manages the heap, so without that the node is embedded in an application.
	// The application may store a loaded value at any time, on this node only and bypassing the
	// log. Tell the replicator to expect such values.
	if n.local.Limiter.Heap == nil {
		e.replicator.NoteOwnValue()
	}
	if e.c.Light {
		h.Light = localdb.LightCopy{Set: &n.dbs}
	}
	if simulated, ok := n.local.Network.(interface{ Stall() time.Duration }); ok {
		h.Stall = simulated.Stall
	}
	if len(e.c.DnsPeers) > 0 {
		h.Resolved = e.Net.Discoverer.Resolved
	}
	for r := range e.orderedConfigs {
		h.MaxRestartWait, h.AckTimeout = max(h.MaxRestartWait, r.PersistWait), max(h.AckTimeout, r.AckTimeout)
	}
	// A host with data files saves its view next to them. A host without files is ephemeral.
	if store := e.orderedFiles(); store != nil {
		path := filepath.Join(n.local.DataDir(), membership.ViewFile)
		record, err := n.local.ReadDataFile(membership.ViewFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
		}
		e.hadRecord = record != nil
		if e.hadRecord {
			// A failing disk does not prevent the start. The data files report the failure, and the
			// view is then saved again.
			if err := membership.SyncRecord(n.local.FS, path); err != nil {
				n.local.Log.Warn("the list of hosts cannot be synced", "error", err)
			}
		}
		var lastText []byte
		h.Record, h.Save = record, func(text []byte) error {
			// Write out pending changes first, because the new view may make this host the only
			// in-sync replica.
			store.WriteOut()
			if !bytes.Equal(text, lastText) { // a repeated record changes no view
				n.shared.BeforeNewView()
			}
			lastText = text
			return n.local.WriteDataFile(membership.ViewFile, text, membership.WriteRecord)
		}
		h.Files, h.Ephemeral = store, e.c.Ephemeral
		h.Disk = func() replication.DiskStatus {
			st := store.Status()
			return replication.DiskStatus{Behind: st.Behind, Lagging: st.Lagging, Failing: st.Failing, Unmounted: st.Unmounted}
		}
		h.Merged = e.hosts.HasMergedFiles()
	}
	e.replicator.Open(h)
	// Follow the cluster's setting here and not in the Redis server, which starts only after the
	// replicator, and which an embedded node does not have.
	n.shared.Watch(func(settingstore.Change) {
		e.replicator.Views.SetClusterDownAfter(n.clusterDownAfter())
		policy := setting.NewSyncPolicy(n.local.CCF.Directives, n.shared.All(settingstore.ConfigPrefix))
		n.syncPolicy.Store(&policy)
		e.replicator.Syncs.SyncAlways(policy.AnyDurable() || e.hasOrderedConfig(func(r *ccf.Region) bool { return r.Exact && r.Persist }))
	})
	n.sqlWitness.Follow()
	return nil
}

// openSQLWitness prepares the setting sql-witness. It must run after the endpoints are opened, and
// before openReplicator.
func (n *Node) openSQLWitness(ctx context.Context) {
	if e := n.orderedEndpoint(); e != nil {
		n.sqlWitness = witnessadmin.New(ctx, witnessadmin.Config{Shared: n.shared, Replicator: e.replicator, Mesh: e.mesh, Log: n.local.Log})
		n.registry.SQLWitness = n.sqlWitness
	}
}

// SQLWitness returns the administration of the cluster's SQL witness, or nil if the node has no
// databases.
func (n *Node) SQLWitness() *witnessadmin.Admin { return n.sqlWitness }

// clusterDownAfter returns the cluster's setting down-after, or else the value of this host's flag or
// redis.conf. It is 0 if neither is set.
func (n *Node) clusterDownAfter() time.Duration {
	text, _ := n.shared.Get(settingstore.ConfigPrefix + setting.DownAfter.Name)
	own := n.local.CCF.Directives[setting.DownAfter.Name].Value
	value, _ := setting.DownAfter.Type.Parse(cmp.Or(text, own)) // the zero Value if it is not set
	return time.Duration(value.Number)
}

// downAfter returns how long clients wait for a silent host, or 0 if this node has no databases.
func (n *Node) downAfter() time.Duration {
	if e := n.orderedEndpoint(); e != nil {
		return e.replicator.Views.DownAfter()
	}
	return 0
}

// startReplicator tells the replicator what was restored from the data files, and starts it. It
// must run after loadFiles.
func (n *Node) startReplicator(backlog string) {
	e, p := n.orderedEndpoint(), &n.persistence
	if e == nil {
		return
	}
	var r replication.Restored
	if e.orderedFiles() != nil {
		lacking := p.unused || e.lostAtRestart()
		r = replication.Restored{Mark: p.mark, Inexact: p.afterMark, Lacking: lacking, Damaged: p.damaged, Newest: p.newestOrdered, Backlog: backlog}
	}
	// Setting LostView needs no lock here. A node without a view does not connect before it has
	// read its files, so the endpoint is not running yet.
	if e.orderedFiles() != nil && !e.replicator.HasView() {
		e.hosts.LostView = (e.hadRecord || p.mark != "" || p.damaged) && len(e.hosts.StartMembership().Peers) > 0
	}
	e.relink()
	e.replicator.Start(r)
	n.dropBacklog()
}

// lostAtRestart reports whether the databases may have had keys before the restart that the data
// files did not restore.
func (e *endpoint) lostAtRestart() bool {
	volatile := e.hasOrderedConfig(func(r *ccf.Region) bool { return !r.Persist })
	return volatile || slices.ContainsFunc(e.n.regions.all(), func(m *Region) bool {
		return m.Replicator != nil && m.Replica.Evicted() != 0
	})
}

// whyNotFounding returns the reason why this host may not create the cluster's first view yet, or
// "". It implements replication.Host.Awaits. Data files without a view do not show which host wrote
// last, so the host waits to compare its data with every member that the files list.
func (e *endpoint) whyNotFounding() string {
	if refusal := e.mesh.TooOldPeer(); refusal != "" {
		return refusal
	}
	// No host can reach a standalone node, such as the node that reads a data directory for lateral
	// restore, so it has nothing to wait for.
	if e.c.Standalone || e.orderedFiles() == nil || !e.n.persistence.found {
		return ""
	}
	var absent []string
	for _, member := range e.Repairer.Members() {
		if member.Until != 0 {
			absent = append(absent, textfmt.Host(member.Name))
		}
	}
	if len(absent) == 0 {
		return ""
	}
	return "waiting for " + strings.Join(absent, ", ") + ", which may have newer data on disk; lateral takeover continues with this host's data"
}
