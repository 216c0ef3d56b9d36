// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/engine"
	"lateral/internal/ops/health"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/regions/repair"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
)

// maxFilesAhead is how far the clock may be behind the data files at startup. A difference larger
// than any time zone offset suggests a machine without a clock battery. Running with that clock
// would date all data so far back that it would expire once the clock is set.
const maxFilesAhead = 26 * time.Hour

// A restoreTarget applies the records of the data files to one region. It implements
// persist.Target.
type restoreTarget struct {
	m   *Region
	now int64
}

func (r restoreTarget) Restore(kind byte, c *cache.Change) error {
	if err := r.m.Local.RestoreBacking(kind, c); err != nil {
		return err
	}
	if r.m.Replicator != nil {
		r.m.n.dbs.ObserveStamp(&c.Element)
		p := &r.m.n.persistence
		p.newestOrdered = max(p.newestOrdered, changelog.TimeOf(&c.Element))
	}
	if c.Op == cache.RemoveAll || (changelog.IsSwitch(c) && !r.m.Marked()) {
		r.m.keepReplaced(r.m.Len(), r.m.Keys.Bytes(false), c.Element.Stamp)
	}
	return r.m.Keys.Restore(r.now, kind, c, journal.Files)
}
func (r restoreTarget) Salvage(kind byte, c *cache.Change) error {
	if err := r.m.Local.RestoreBacking(kind, c); err != nil {
		return err
	}
	return r.m.Keys.Restore(r.now, kind, c, journal.Damaged)
}
func (r restoreTarget) EndBlock(stable uint64) { r.m.restorer().LimitRestore(stable) }

// A restorer is the part of a region that the data files are loaded into.
type restorer interface {
	LimitRestore(stable uint64)
	EndRestore(now int64)
}

func (m *Region) restorer() restorer {
	if m.Cache != nil {
		return m.Cache.Region
	}
	return m.Local.DB
}

// loadFiles restores the regions from the data files, and then starts writing to the files. The
// regions must be open, and must not serve clients yet.
func (n *Node) loadFiles() error {
	p := &n.persistence
	if p.store == nil {
		return n.loadDiskTiers()
	}
	began := time.Now()
	loaded, err := p.store.Load(func(name string) persist.Target {
		if m := n.openPersistent(name); m != nil {
			return n.loadTarget(m)
		}
		return nil
	})
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
	}
	if err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	// Refuse to start if the clock is far behind the time of the files.
	n.resumeClock(loaded.Notes)
	stopped := n.local.Wall().Sub(loaded.End)
	if !loaded.End.IsZero() && stopped < -maxFilesAhead && !n.local.Time.IsDetached() {
		p.store.Abandon()
		return fmt.Errorf("the clock says %s, but the data in %s is from %s: correct the clock; or if the clock was wrong at that time, move that directory away",
			n.local.Wall().UTC().Format(time.DateTime), n.local.DataDir(), loaded.End.UTC().Format(time.DateTime))
	}
	if e := n.orderedEndpoint(); e != nil && !e.c.Witness {
		err = engine.CheckModeNotes(loaded.Notes, n.local.CCF, nil)
	}
	if err == nil {
		err = n.loadDiskTiers()
	}
	if err != nil {
		p.store.Abandon()
		return err
	}
	n.warnOfFiles(&loaded)
	p.damaged = loaded.Incomplete
	// Replayed flushes matter only after a crash, which may have interrupted saving their data for
	// recovery. Discard them after a clean stop, or if the files are damaged.
	if n.flushes != nil && (loaded.Clean || len(loaded.Damage) > 0) {
		n.flushes.DropReplayed()
	}
	p.afterMark, p.unused = loaded.AfterMark, len(loaded.Unused) > 0
	// If records are missing from the middle of the files, their log position cannot be trusted.
	if !loaded.SnapshotDamaged {
		p.mark = loaded.Mark
	}
	if loaded.End.IsZero() {
		n.startFiles(loaded.SnapshotDamaged)
		return nil
	}
	// Tell the repair protocol which members and version vectors the files have recorded. Then
	// finish the restore of each region.
	for _, e := range n.endpoints {
		e.Repairer.Restore(e.storedRepairState(&loaded))
	}
	for _, m := range n.persistentRegions() {
		p.afterMark = m.ReadModeNotes(loaded.Notes) || p.afterMark
	}
	n.startFiles(loaded.SnapshotDamaged)
	n.dbs.RestoresCopy.Store(p.mark != "")
	defer n.dbs.RestoresCopy.Store(false)
	keys := 0
	for _, m := range n.persistentRegions() {
		m.restorer().EndRestore(n.local.Now())
		m.expiryDue = m.Replicator != nil
		keys += m.Len()
		// Keys were evicted during the restore, for example because the limit was lowered. Write a
		// snapshot, or the old log would bring those keys back even if they are deleted later.
		if m.Replica.Evicted() != 0 {
			p.store.Compact()
		}
		if m.Cache != nil && len(m.Cache.Disks) > 0 {
			m.Cache.Region.NoteWipedDisks() // the disk tiers may be missing keys that are now in memory
		}
	}
	n.local.Log.Info("data restored", "dir", n.local.DataDir(), "keys", keys, "written", loaded.End.UTC().Format(time.RFC3339), "clean_stop", loaded.Clean,
		"torn_bytes", loaded.TornBytes, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// loggedPrefix is prepended to the stored name of a region that this host holds only because the
// primary's log refers to it.
const loggedPrefix = archive.LoggedFlushPrefix

// storedName returns the name under which a region is recorded in the data files.
func (n *Node) storedName(region string, ordered bool) string {
	if settings, _ := n.local.CCF.Region(region); ordered && (settings.Mode != ccf.ModeOrdered || !n.persistsRegion(region)) {
		return loggedPrefix + region
	}
	return region
}

// persistsRegion reports whether the configuration says to store a region in the data files.
func (n *Node) persistsRegion(region string) bool {
	settings, declared := n.local.CCF.Region(region)
	unservedDatabase := !declared && strings.HasPrefix(region, ccf.DatabasePrefix)
	return settings.Persist && !unservedDatabase
}

// openPersistent opens the region with the given stored name. It returns nil if the region is no
// longer persistent.
func (n *Node) openPersistent(name string) *Region {
	name, logged := strings.CutPrefix(name, loggedPrefix)
	if e := n.orderedEndpoint(); logged && e != nil {
		e.orderedRegion(name)
	} else if !n.persistsRegion(name) {
		return nil
	}
	if _, err := n.regions.get(name); err != nil {
		return nil
	}
	if m := n.regions.lookup(name); m != nil && m.Persists() {
		return m
	}
	return nil
}

func (n *Node) warnOfFiles(loaded *persist.Loaded) {
	p := &n.persistence
	aside := &asideDir{fs: n.local.FS, path: loaded.AsideDir}
	switch damage := strings.Join(loaded.Damage, "; "); {
	case damage == "":
	case loaded.AsideDir == "":
		p.warnings = append(p.warnings, unrestored("the data files in "+n.local.DataDir()+" were missing at the start"))
	default:
		p.warnings = append(p.warnings, unrestored(fmt.Sprintf("damaged files are kept in %s (%s)", loaded.AsideDir, damage)).untilRemoved(aside))
	}
	if len(loaded.Unused) > 0 {
		p.warnings = append(p.warnings, unrestored(fmt.Sprintf("the data of %s is not restored, because this host does not keep it; its files are kept in %s",
			strings.ReplaceAll(strings.Join(loaded.Unused, ", "), loggedPrefix, ""), loaded.AsideDir)).untilRemoved(aside))
	}
	if vfs.IsOS(n.local.FS) && sysinfo.InMemory(n.local.DataDir()) {
		text := n.local.DataDir() + " is in memory, and does not survive a reboot; choose a state directory on a disk"
		p.warnings = append(p.warnings, diskWarning{text: text, cause: cache.Cause{Code: health.Volatile, Subject: n.local.DataDir()}})
	}
	for _, warning := range p.warnings {
		n.local.Log.Warn(warning.text)
	}
}

// storedRepairState decodes what the repair protocol has saved in the metadata of the data files:
// the endpoint's members, and each region's version vector and crash note.
func (e *endpoint) storedRepairState(loaded *persist.Loaded) repair.Stored {
	s := repair.Stored{End: loaded.End, Coverages: map[string]converge.Coverage{}, CrashNotes: map[string]string{}}
	s.LacksRecords = loaded.SnapshotDamaged
	s.LastRun = repair.LastRun{Node: loaded.NotesOwner, End: loaded.NotesEnd, Clean: loaded.NotesClean}
	json.Unmarshal([]byte(loaded.Notes[membersNote+e.name]), &s.Members) // the note is empty if the endpoint is new
	for i, member := range s.Members {
		if member.Until == 0 {
			s.LastRun.Linked = append(s.LastRun.Linked, member.Node)
		}
		// Until is 0 for a member that was linked when the metadata was written. If the files were
		// written later than that, the link belonged to an earlier process, so treat it as having
		// ended at the time of the metadata.
		if member.Until == 0 && !loaded.NotesEnd.Equal(loaded.End) {
			s.Members[i].Until = loaded.NotesEnd.UnixMilli()
		}
	}
	for name := range loaded.Notes {
		// A region that has become empty has no records, so the load has not opened it. Open it
		// here, because it must still reject stale copies of the elements that it has removed.
		if region, ok := strings.CutPrefix(name, recentNote+e.name+"\x00"); ok {
			e.n.openPersistent(region)
		}
	}
	for _, m := range e.n.persistentRegions() {
		if !m.Mode().Replicated() || !slices.Contains(m.endpoints, e) {
			continue
		}
		var all converge.Coverage
		for _, prefix := range []string{earlierNote, recentNote} {
			part := converge.ReadCoverage(&valuecodec.Reader{Rest: loaded.Notes[prefix+e.name+"\x00"+m.Name()]})
			all.Merge(&part)
		}
		// If records are missing, the stored version vector lists writes that the files do not
		// contain, so discard it.
		if loaded.SnapshotDamaged {
			all = converge.Coverage{}
		}
		settings, _ := e.n.local.CCF.Region(m.Name())
		s.Coverages[m.Name()], s.Wait = all, max(s.Wait, settings.PersistWait)
		s.Endless = s.Endless || m.MayMeetDatabase(loaded.Notes)
		s.CrashNotes[m.Name()] = loaded.Notes[crashNote+e.name+"\x00"+m.Name()]
	}
	return s
}

// setFilesAside moves the data files of an earlier run to a backup directory. It runs instead of
// loading them if no region is persistent.
func (n *Node) setFilesAside() {
	store := persist.New(persist.Config{FS: n.local.FS, Dir: n.local.DataDir(), Now: n.local.Wall})
	if n.local.StateDir == "" || !store.HasFiles() {
		return
	}
	lock, err := n.local.FS.Lock(filepath.Join(n.local.DataDir(), "lock"))
	if err != nil { // another node is using the files
		return
	}
	defer lock.Close()
	n.registry.DropFlushes(n.local.DataDir())
	dir, err := "", n.registry.DropViewIfAlone()
	if err == nil {
		dir, err = store.SetAside()
	}
	if err != nil {
		n.local.Log.Warn("cannot move unused data to a backup directory; remove the data before you switch Persist on again", "dir", n.local.DataDir(), "error", err)
		return
	}
	n.local.Log.Warn("Persist is off, so the data on disk is not restored; to get it back, move its files up one directory and switch Persist on", "kept_in", dir)
}

// startFiles starts writing to the data files after they have been read. holes is set if records
// were missing from the middle of the files.
func (n *Node) startFiles(holes bool) {
	for _, m := range n.persistentRegions() {
		if b := m.Local.Backing(); b != nil && holes {
			b.NoteDamage()
		}
	}
	n.persistence.store.Start()
}
