// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/ops/health"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/regions/repair"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/flushed"
)

// maxFilesAhead is how far the clock may be behind the files. Beyond any time zone it is the clock of a machine
// without a battery, by which all data would get dates that make it expire once the clock is set.
const maxFilesAhead = 26 * time.Hour

// A restoreTarget region is a persist.Target.
type restoreTarget struct {
	m   *memoryEngine
	now int64
}

func (r restoreTarget) Restore(kind byte, c *cache.Change) error {
	if err := r.m.localDB.RestoreBacking(kind, c); err != nil {
		return err
	}
	if r.m.replicator != nil {
		r.m.n.dbs.NoteOrdered(&c.Element)
		p := &r.m.n.persistence
		p.newestOrdered = max(p.newestOrdered, changelog.TimeOf(&c.Element))
	}
	if c.Op == cache.RemoveAll {
		r.m.replayFlush(c.Element.Stamp)
	}
	return r.m.Region.Dataset().Restore(r.now, kind, c, journal.Files)
}
func (r restoreTarget) Salvage(kind byte, c *cache.Change) error {
	if err := r.m.localDB.RestoreBacking(kind, c); err != nil {
		return err
	}
	return r.m.Region.Dataset().Restore(r.now, kind, c, journal.Damaged)
}
func (r restoreTarget) EndBlock(stable uint64) { r.m.Region.LimitRestore(stable) }

// loadFiles restores the regions, which have been opened and serve no client yet, and begins to write.
func (n *Node) loadFiles() error {
	p := &n.persistence
	if p.store == nil {
		return nil
	}
	began := time.Now()
	loaded, err := p.store.Load(func(name string) persist.Target {
		if m := n.openPersistent(name); m != nil {
			return restoreTarget{m, n.local.Now()}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	n.resumeClock(loaded.Notes)
	stopped := n.local.Wall().Sub(loaded.End)
	if !loaded.End.IsZero() && stopped < -maxFilesAhead && !n.local.Time.IsDetached() {
		p.store.Abandon()
		return fmt.Errorf("the clock says %s, but the data in %s is from %s: set the clock; or if it was wrong then, move that directory away",
			n.local.Wall().UTC().Format(time.DateTime), n.local.DataDir(), loaded.End.UTC().Format(time.DateTime))
	}
	n.warnOfFiles(&loaded)
	p.damaged = len(loaded.Damage) > 0
	if n.flushes != nil && (loaded.Clean || p.damaged) { // only a crash leaves a flush that can still be kept
		n.flushes.DropReplayed()
	}
	p.afterMark, p.unused = loaded.AfterMark, len(loaded.Unused) > 0
	if !loaded.Holes {
		p.mark = loaded.Mark
	}
	if loaded.End.IsZero() {
		n.startFiles(loaded.Holes)
		return nil
	}
	for _, e := range n.endpoints {
		e.Repairer.Restore(e.storedRepairState(&loaded))
	}
	n.startFiles(loaded.Holes)
	n.dbs.RestoresCopy.Store(p.mark != "")
	defer n.dbs.RestoresCopy.Store(false)
	keys := 0
	for _, m := range n.persistentEngines() {
		m.Region.EndRestore(n.local.Now())
		m.expiryDue = m.replicator != nil
		keys += m.Region.Len()
		if m.Evicted() != 0 { // a lower limit; the log would bring those keys back, even if they are deleted
			p.store.Compact()
		}
		if len(m.cached.Disks) > 0 {
			m.Region.NoteWipedDisks() // they may lack what memory has now
		}
	}
	n.local.Log.Info("data restored", "dir", n.local.DataDir(), "keys", keys, "written", loaded.End.UTC().Format(time.RFC3339), "clean_stop", loaded.Clean,
		"torn_bytes", loaded.Torn, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// loggedPrefix begins the stored name of a region that this host holds only because the log of its primary names it.
const loggedPrefix = flushed.LoggedPrefix

func (n *Node) storedName(region string, ordered bool) string {
	if settings, _ := n.local.CCF.Region(region); ordered && (settings.Mode != ccf.ModeOrdered || !n.persistsRegion(region)) {
		return loggedPrefix + region
	}
	return region
}

// persistsRegion reports whether the configuration has a region kept in files.
func (n *Node) persistsRegion(region string) bool {
	settings, declared := n.local.CCF.Region(region)
	unservedDatabase := !declared && strings.HasPrefix(region, ccf.DatabasePrefix)
	return settings.Persist && !unservedDatabase
}

// openPersistent returns a region that the files name, or nil if it is not kept in them any more.
func (n *Node) openPersistent(name string) *memoryEngine {
	name, logged := strings.CutPrefix(name, loggedPrefix)
	if e := n.orderedEndpoint(); logged && e != nil {
		e.orderedRegion(name)
	} else if !n.persistsRegion(name) {
		return nil
	}
	if _, err := n.regions.get(name); err != nil {
		return nil
	}
	if m := n.memoryNamed(name); m != nil && m.persists {
		return m
	}
	return nil
}

func (n *Node) warnOfFiles(loaded *persist.Loaded) {
	p := &n.persistence
	aside := &asideDir{fs: n.local.FS, path: loaded.AsideDir}
	if len(loaded.Damage) > 0 {
		p.warnings = append(p.warnings, unrestored(fmt.Sprintf("damaged files are kept in %s (%s); what they lack comes from peers, or is lost without any",
			loaded.AsideDir, strings.Join(loaded.Damage, "; "))).untilRemoved(aside))
	}
	if len(loaded.Unused) > 0 {
		p.warnings = append(p.warnings, unrestored(fmt.Sprintf("the data of %s is not restored, because this host does not keep it; its files are kept in %s",
			strings.ReplaceAll(strings.Join(loaded.Unused, ", "), loggedPrefix, ""), loaded.AsideDir)).untilRemoved(aside))
	}
	if _, real := n.local.FS.(vfs.OS); real && sysinfo.InMemory(n.local.DataDir()) {
		text := n.local.DataDir() + " is in memory, and does not outlast a reboot; choose a state directory on a disk"
		p.warnings = append(p.warnings, diskWarning{text: text, cause: cache.Cause{Code: health.Volatile, Subject: n.local.DataDir()}})
	}
	for _, warning := range p.warnings {
		n.local.Log.Warn(warning.text)
	}
}

// storedRepairState returns what the notes say of the endpoint.
func (e *endpoint) storedRepairState(loaded *persist.Loaded) repair.Stored {
	s := repair.Stored{Node: loaded.Owner, End: loaded.End, Clean: loaded.Clean, Coverages: map[string]converge.Coverage{}}
	json.Unmarshal([]byte(loaded.Notes[membersNote+e.name]), &s.Members) // it is empty if the endpoint is new
	for i, member := range s.Members {
		if member.Until == 0 && !loaded.NotesEnd.Equal(loaded.End) { // the link was that of an earlier process
			s.Members[i].Until = loaded.NotesEnd.UnixMilli()
		}
	}
	for name := range loaded.Notes {
		// A region that has become empty has no records, but must refuse what it has removed.
		if region, ok := strings.CutPrefix(name, recentNote+e.name+"\x00"); ok {
			e.n.openPersistent(region)
		}
	}
	for _, m := range e.n.persistentEngines() {
		if m.cached.Digest == nil || !slices.Contains(m.endpoints, e) {
			continue
		}
		var all converge.Coverage
		for _, prefix := range []string{earlierNote, recentNote} {
			part := converge.ReadCoverage(&valuecodec.Reader{Rest: loaded.Notes[prefix+e.name+"\x00"+m.Region.Name()]})
			all.Merge(&part)
		}
		if loaded.Holes {
			all = converge.Coverage{}
		}
		settings, _ := e.n.local.CCF.Region(m.Region.Name())
		s.Coverages[m.Region.Name()], s.Wait = all, max(s.Wait, settings.PersistWait)
	}
	return s
}

// setFilesAside is loadFiles for a node without Persist.
func (n *Node) setFilesAside() {
	store := persist.New(persist.Config{FS: n.local.FS, Dir: n.local.DataDir(), Now: n.local.Wall})
	if n.local.StateDir == "" || !store.HasFiles() {
		return
	}
	lock, err := n.local.FS.Lock(filepath.Join(n.local.DataDir(), "lock"))
	if err != nil { // they are another node's
		return
	}
	defer lock.Close()
	n.registry.DropFlushes(n.local.DataDir())
	dir, err := store.SetAside()
	if err != nil {
		n.local.Log.Warn("cannot set unused data aside; remove it before Persist is switched on again", "dir", n.local.DataDir(), "error", err)
		return
	}
	n.local.Log.Warn("Persist is off, so the data on disk is not restored; to get it back, move its files up one directory and switch Persist on", "kept_in", dir)
}

// startFiles begins to write the files that have been read.
func (n *Node) startFiles(holes bool) {
	for _, m := range n.persistentEngines() {
		if b := m.localDB.Backing(); b != nil && holes {
			b.NoteDamage()
		}
	}
	n.persistence.store.Start()
}
