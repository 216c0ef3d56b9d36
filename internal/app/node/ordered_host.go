// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/order"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
)

// viewFile has the identity of the host, and the list of hosts.
const viewFile = "view.json"

// orderedConfigs returns the settings of the ordered regions that the endpoint has, or may create.
func (e *endpoint) orderedConfigs() []ccf.Region {
	c := e.n.ccf
	return slices.DeleteFunc(slices.Concat([]ccf.Region{c.Default}, c.Regions, c.OnDemand), func(r ccf.Region) bool {
		return r.Mode != ccf.ModeOrdered || !slices.Contains(r.Auxiliaries, e.name)
	})
}

// orderedFiles is nil unless an ordered region has Persist.
func (e *endpoint) orderedFiles() *persist.Store {
	if !slices.ContainsFunc(e.orderedConfigs(), func(r ccf.Region) bool { return r.Persist }) {
		return nil
	}
	return e.n.persistence.store
}

// openOrder precedes loadFiles.
func (n *Node) openOrder() error {
	e := n.orderedEndpoint()
	if e == nil {
		return nil
	}
	h := order.Host{
		Name: n.host + "/" + n.service, Witness: e.c.Witness, Ephemeral: true, TakeoverAfter: e.c.TakeoverAfter,
		Discovery: cmp.Or(e.repairConfig().Settle, mesh.SettleTime), Copy: orderedCopy{e}, Records: e.orderLog,
		Spare: n.limiter.spare, TakeoverAtStart: e.c.Where["TakeoverAfter"] != ccf.Pos{},
		HasIP: n.hasIP, MayFound: e.foundsViews, Awaits: e.awaitedByFounder, Room: orderedCopy{e}.room, LacksRoom: n.limiter.lacksRoom,
		CommonAhead: n.commonAhead, PrimaryClock: e.followClock, Leads: n.time.setPrimary,
	}
	h.MayGrant, h.PeerRoom = e.mayGrant, orderedCopy{e}.setPeerRoom
	if n.limiter.heap == nil { // an application may be loading a value at any time, and that stays on its node
		e.order.NoteOwnValue()
	}
	if e.c.Light {
		h.Light = lightCopy{e}
	}
	if simulated, ok := n.network.(interface{ Stall() time.Duration }); ok {
		h.Stall = simulated.Stall
	}
	if len(e.c.DnsPeers) > 0 {
		h.Resolved = e.disc.Resolved
	}
	for _, r := range e.orderedConfigs() {
		h.Patience, h.AckTimeout = max(h.Patience, r.PersistWait), max(h.AckTimeout, r.AckTimeout)
	}
	if store := e.orderedFiles(); store != nil {
		path := filepath.Join(n.dataDir(), viewFile)
		record, err := vfs.ReadFile(n.fs, path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", ErrStateDir, err)
		}
		e.hadRecord = record != nil
		h.Record, h.Save = record, func(text []byte) error {
			store.WriteOut() // the record may make this copy the only one that counts
			return writeRecord(n.fs, path, text)
		}
		h.Files, h.Ephemeral = store, e.c.Ephemeral
		h.FilesLag = func() bool { return store.Status().Lagging }
		h.Merged = e.hasMergedFiles()
	}
	e.order.Open(h)
	return nil
}

// startOrder follows loadFiles.
func (n *Node) startOrder() {
	e, p := n.orderedEndpoint(), &n.persistence
	if e == nil {
		return
	}
	var r order.Restored
	if e.orderedFiles() != nil {
		r = order.Restored{Mark: p.mark, Inexact: p.afterMark, Lacking: p.unused || e.lostAtRestart(), Damaged: p.damaged,
			Newest: p.newestOrdered, Backlog: n.takeBacklog()}
		n.forks.incomplete.Store(p.damaged || (p.found && e.lostAtRestart()))
	}
	if e.orderedFiles() != nil && !e.order.HasViews() { // so the endpoint is not running yet
		e.lostView = (e.hadRecord || p.mark != "") && len(e.startMembership().Peers) > 0
	}
	e.relink()
	e.order.Start(r)
}

// lostAtRestart reports whether the ordered regions may have had keys that the files have not brought back.
func (e *endpoint) lostAtRestart() bool {
	volatile := slices.ContainsFunc(e.orderedConfigs(), func(r ccf.Region) bool { return !r.Persist })
	return volatile || slices.ContainsFunc(e.orderedRegions(), func(m *memoryEngine) bool { return m.Evicted() != 0 || len(m.disks) > 0 })
}

// hasIP reports whether an address is one of this machine's.
func (n *Node) hasIP(ip string) bool {
	if host, ok := n.network.(interface{ Addr() netip.Addr }); ok {
		return host.Addr().String() == ip
	}
	own, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(own, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip+"/") }) || net.ParseIP(ip).IsLoopback()
}

// orderedStable is region.Settings.Stable.
func (e *endpoint) orderedStable(merges bool) uint64 {
	switch {
	case !e.order.HasViews():
		return e.mesh.Stable()
	case merges:
		return min(e.mesh.Stable(), e.order.Ticks.Settled())
	}
	return e.order.Ticks.Settled()
}

// leaveOrder hands the ordered regions over. It fails if their data ends with this node although another wanted it.
func (n *Node) leaveOrder() error {
	e := n.orderedEndpoint()
	if e == nil || !e.order.HasViews() {
		return nil
	}
	lacking := e.order.Views.AwaitSuccessor(n.life, e.c.DrainTimeout)
	e.order.Views.Stop(n.life)
	keys := orderedCopy{e}.Keys()
	switch {
	case e.orderedFiles() != nil || e.c.Light || keys == 0 || n.life.Err() != nil:
	case lacking != "":
		return fmt.Errorf("%w: %s has not got its copy of the databases, with %d keys", cache.ErrNotReplicated, textfmt.Host(lacking), keys)
	case e.order.Acts():
		n.log.Warn("this is the last host with the databases: their keys in memory end with it; Persist=true or --persist would keep them", "elements", keys)
	}
	return nil
}
