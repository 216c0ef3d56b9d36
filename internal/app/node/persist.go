// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/converge"
	"lateral/internal/db/cmdlock"
	"lateral/internal/ops/health"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/persist"
)

// persistence holds the state of the data files, which store the local, replicated and ordered
// regions that have Persist set.
type persistence struct {
	store    *persist.Store // nil unless a region has Persist
	found    bool           // data files existed at startup
	warnings []diskWarning  // warnings from startup
	mark     string         // the last position of the replication log recorded in the files
	// afterMark is set if the files contain changes to a database that are newer than the position
	// in mark.
	afterMark     bool
	newestOrdered uint64 // the time part of the newest stamp of a database in the files
	unused        bool   // the files contain regions that were not restored
	damaged       bool   // the databases lack data because of damaged or missing files

	hasBacklog atomic.Bool                 // the backlog file of the last shutdown has not been deleted yet
	outdated   atomic.Pointer[diskWarning] // the warning set by supersedeFiles, or nil
}

// The queue of changes waiting for the disk holds a sixteenth of the memory limit, within these
// bounds in bytes.
const minPersistQueue, maxPersistQueue = 2 << 20, 64 << 20

// openPersistence creates the store of data files. It must run before the endpoints and regions are
// opened. If nothing is persistent, it moves old data files to a backup directory instead.
func (n *Node) openPersistence(maxMemory int64) {
	if n.local.DataLock == nil {
		n.setFilesAside()
		return
	}
	queue := int64(maxPersistQueue)
	if maxMemory > 0 {
		queue = min(max(maxMemory/16, minPersistQueue), maxPersistQueue)
	}
	store := persist.New(persist.Config{FS: n.local.FS, Dir: n.local.DataDir(), Owner: n.local.Clock.Node, MaxQueue: int(queue), Now: n.local.Wall, Log: n.local.Log,
		Spare: n.local.Limiter.BacklogLimit, Notes: n.persistNotes, Stable: n.stable, Bytes: n.persistBytes, Snapshot: n.snapshot, Keeper: n.openFlushes(),
		FaultChanged: n.noteDiskFault, RepairDir: n.repairDataDir, Deleted: n.local.NoteDeleted})
	n.persistence = persistence{store: store, found: store.HasFiles()}
	n.dbs.Stages.Files = store
}

// setAppendFsync applies Config.AppendFsync as if it were a line of a redis.conf.
func (n *Node) setAppendFsync(text string) error {
	if text == "" {
		return nil
	}
	value, err := setting.AppendFsync.Type.Parse(text)
	if err != nil {
		return fmt.Errorf("lateral: Config.AppendFsync is %q, which is not %s", text, setting.AppendFsync.Type.Expected)
	}
	// Change a copy, because the caller may open other nodes with the same configuration.
	own := *n.local.CCF
	own.Directives = map[string]cache.Setting{}
	maps.Copy(own.Directives, n.local.CCF.Directives)
	own.Directives[setting.AppendFsync.Name] = cache.Setting{Value: value.Text, Where: "Config.AppendFsync"}
	n.local.CCF = &own
	return nil
}

func (n *Node) noteDiskFault() {
	if o := n.Replicator(); o != nil {
		o.Disks.Changed()
	}
}

// Atomic returns a function that brackets a group of writes that must reach the disk together: it
// is called with true before the group, and with false afterwards. The result is nil if nothing is
// persistent. For databases, the replicator makes these calls.
func (n *Node) Atomic() func(open bool) {
	if n.persistence.store == nil {
		return nil
	}
	return n.persistence.store.Atomic
}

// supersedeFiles arranges for the data files to be moved to a backup directory and replaced. It is
// called if the host was down for longer than tombstones are kept, so that the files may contain
// deleted keys. end is the time of the last write to the files.
func (n *Node) supersedeFiles(end time.Time) {
	p := &n.persistence
	dir := p.store.Supersede()
	warning := fmt.Sprintf("this host has been down since %s, which is longer than deletions are remembered, so it loads the cluster's data; "+
		"its old files are kept in %s, and can be removed", end.UTC().Format(time.DateOnly), dir)
	first := p.outdated.CompareAndSwap(nil, new(unrestored(warning).untilRemoved(&asideDir{fs: n.local.FS, path: dir})))
	if first {
		n.local.Log.Warn(warning)
	}
}

func (n *Node) persistentRegions() []*Region {
	return slices.DeleteFunc(slices.Clone(n.regions.all()), func(m *Region) bool { return !m.Persists() })
}

// keepsTombstones reports whether tombstones must be stored, because a backing tier or another node
// may still hold keys that the region has removed.
func (m *Region) keepsTombstones() bool {
	return m.Local.Backing() != nil || slices.ContainsFunc(m.endpoints, func(e *endpoint) bool { return !e.mesh.IsOnlyMember() || len(e.Repairer.Members()) > 0 })
}

func (n *Node) persistBytes() (sum int64) {
	// The files' writer calls this after every sync, so do not build a list.
	for _, m := range n.regions.all() {
		if m.Persists() {
			sum += m.Keys.Bytes(m.keepsTombstones())
		}
	}
	return sum
}

// A snapshotOutput writes a snapshot of the data files. It holds the command lock between Begin and
// End, so that the snapshot cannot see a transaction that has changed only some of its keys.
type snapshotOutput struct {
	*persist.Snapshot
	commandLock *cmdlock.Lock // nil if the node has no databases
}

func (s snapshotOutput) Begin(string) {
	if s.commandLock != nil {
		s.commandLock.RLock()
	}
}

func (s snapshotOutput) End() {
	if s.commandLock != nil {
		s.commandLock.RUnlock()
	}
}

// snapshot writes all persistent regions to a new snapshot of the data files, while writes
// continue.
func (n *Node) snapshot(s *persist.Snapshot) error {
	to := snapshotOutput{Snapshot: s}
	if o := n.Replicator(); o != nil {
		to.commandLock = o.CommandLock()
	}
	// Track the COPY commands that run during the snapshot. The snapshot may read a destination
	// before the COPY, and the source after a later write. Replaying the COPY from the log would
	// then give the wrong value.
	pass := n.dbs.Copies.Begin()
	defer pass.Close()
	for _, m := range n.persistentRegions() {
		if err := s.Region(n.storedName(m.Name(), m.Replicator != nil)); err != nil {
			return err
		}
		export := m.Keys.Export
		if m.Local != nil {
			export = m.Local.Export
		}
		if err := export(to, m.keepsTombstones()); err != nil {
			return err
		}
	}
	// Stop tracking, under the command lock, and export the destinations of those COPY commands
	// again.
	to.Begin("")
	again := pass.Close()
	to.End()
	for _, copied := range again {
		m := n.regions.lookup(copied.From.Name)
		if !m.Persists() {
			continue
		}
		if err := s.Region(n.storedName(m.Name(), m.Replicator != nil)); err != nil {
			return err
		}
		if err := copied.From.ExportElements(to, copied.Element); err != nil {
			return err
		}
	}
	return nil
}

// stable returns the stamp time up to which every member, on all endpoints, has received all
// changes.
func (n *Node) stable() (least uint64) {
	for i, e := range n.endpoints {
		if s := e.mesh.Stable(); i == 0 || s < least {
			least = s
		}
	}
	return least
}

// Notes are named metadata values that are stored along with the records in the data files. A
// note's name is one of these prefixes, followed by the endpoint and, for some notes, the region.
//
// Each region stores its coverage, a version vector of the writes that it has received. The vector
// is split into an earlier and a recent note, so that each block of the files has to repeat only
// the few writers that are active.
const (
	membersNote = "members\x00"
	earlierNote = "earlier\x00"
	recentNote  = "recent\x00"
	crashNote   = "crash\x00"
)

// dayNote holds the current date. It causes a write every day, so that the files of an idle node do
// not look like the files of a node that was down.
const dayNote = "day"

// persistNotes returns the metadata to store in the data files: the date, the clock offset, and for
// each endpoint its members and the version vectors of its regions.
func (n *Node) persistNotes() map[string]string {
	notes := map[string]string{dayNote: n.local.Wall().UTC().Format(time.DateOnly)}
	if n.local.Time.IsDetached() {
		notes[offsetNote] = strconv.FormatInt(n.local.Time.Offset().Milliseconds(), 10)
	}
	for _, m := range n.persistentRegions() {
		m.AddModeNotes(notes)
	}
	// Each version vector is split in two. Writers whose entry is from the current hour go into the
	// recent note, and all others into the earlier note.
	boundary := cache.StampAt(n.local.Wall().Truncate(time.Hour).UnixMilli(), 0).Time
	for _, e := range n.endpoints {
		members, _ := json.Marshal(e.Repairer.Members())
		notes[membersNote+e.name] = string(members)
		for region, recent := range e.Repairer.Coverages() {
			settings, _ := n.local.CCF.Region(region)
			if !settings.Persist {
				continue
			}
			earlier := converge.Coverage{Writers: maps.Clone(recent.Writers)}
			maps.DeleteFunc(earlier.Writers, func(_ cache.NodeID, time uint64) bool { return time >= boundary })
			maps.DeleteFunc(recent.Writers, func(_ cache.NodeID, time uint64) bool { return time < boundary })
			notes[earlierNote+e.name+"\x00"+region] = string(earlier.Append(nil))
			notes[recentNote+e.name+"\x00"+region] = string(recent.Append(nil))
			if settings.Mode == ccf.ModeOrdered {
				// a database needs no crash note: the primary's log decides which writes survive
				continue
			}
			if text, needed := e.Repairer.CrashNote(region); needed {
				notes[crashNote+e.name+"\x00"+region] = text
			}
		}
	}
	return notes
}

// closePersistence writes the last changes and closes the data files. It must be called after all
// writes to the regions have stopped.
func (n *Node) closePersistence() error {
	store := n.persistence.store
	if store == nil || n.local.Startup.Err != nil {
		return nil
	}
	for _, m := range n.persistentRegions() {
		if m.Cache != nil {
			m.Cache.Region.SendAllDeferred()
		}
		if attr := m.Attributes(); !m.Mode().Replicated() && !attr.Eternal && attr.MaxIdle > 0 {
			// With MaxIdle, expiry depends on access times. The log of a local region does not
			// record them, but a snapshot does, so write one.
			store.Compact()
		}
	}
	if err := store.Close(); err != nil {
		return fmt.Errorf("%w: %w", cache.ErrNotPersisted, err)
	}
	for _, m := range n.persistentRegions() {
		m.savedAtExit.Store(true)
	}
	if o := n.Replicator(); o != nil {
		o.Views.FilesClosed()
	}
	// After an unfinished full sync, the files hold an earlier position than the log.
	if !store.InFullSync() {
		n.dbs.SaveBacklog()
	}
	return nil
}

// persistenceStatus returns the state of the data files, or nil if nothing is persistent.
func (n *Node) persistenceStatus() *cache.PersistenceStatus {
	p := &n.persistence
	if p.store == nil {
		return nil
	}
	// The fields read below are still being written while the files are loaded.
	if n.local.ReadsFiles() {
		return &cache.PersistenceStatus{Dir: n.local.DataDir(), Regions: []string{}}
	}
	files := p.store.Status()
	st := &cache.PersistenceStatus{Dir: n.local.DataDir(), Regions: []string{}, Bytes: files.Bytes, Behind: files.Behind,
		Snapshots: files.Snapshots, LastSnapshot: files.LastSnapshot, Unmounted: files.Unmounted}
	for _, w := range p.warnings {
		w.addTo(st)
	}
	for _, m := range n.persistentRegions() {
		st.Regions = append(st.Regions, m.Name())
	}
	if warning := p.outdated.Load(); warning != nil {
		warning.addTo(st)
	}
	if n.local.HasLostFiles() {
		text := "files in " + n.local.DataDir() + " were deleted or replaced while Lateral was running"
		diskWarning{text: text, cause: cache.Cause{Code: health.FilesDeleted, Subject: n.local.DataDir()}}.addTo(st)
	}
	if files.SpaceLacking > 0 {
		text := fmt.Sprintf("the disk of %s needs %d MiB more for the snapshots of the data", n.local.DataDir(), files.SpaceLacking>>20+1)
		diskWarning{text: text, cause: cache.Cause{Code: health.DiskTooSmall, Subject: n.local.DataDir()}}.addTo(st)
	}
	if files.Problem != "" {
		st.Problems = append(st.Problems, files.Problem)
	}
	// Warn about absent members whose files may hold data that this node does not have.
	for _, e := range n.endpoints {
		for _, member := range e.storedMembers() {
			if member.Missing && !slices.Contains(st.Missing, member.Name) {
				st.Missing = append(st.Missing, member.Name)
				text := member.Effect() + "; start it, or if it is permanently gone, run on each host: lateral forget " + member.Name
				diskWarning{text: text, cause: cache.Cause{Code: health.DataMissing, Subject: member.Name}}.addTo(st)
			}
		}
	}
	return st
}

// SyncFiles waits until all earlier changes to persistent regions are on disk, or until ctx ends.
func (n *Node) SyncFiles(ctx context.Context) error {
	for began := time.Now(); n.persistence.store != nil && ctx.Err() == nil; {
		sleep.For(ctx, 20*time.Millisecond)
		if waited := time.Since(began); n.persistence.store.Status().Behind < waited {
			break
		}
	}
	return ctx.Err()
}
