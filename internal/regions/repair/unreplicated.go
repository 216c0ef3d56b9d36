// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"lateral/internal/base/cache"
)

// A node that crashes may have changes in its files that reached no peer. If the cluster keeps serving meanwhile,
// its clients see the data without those changes, so the node discards them when it returns.

// LastRun describes the last process that recorded its links in the files. A later process may have
// run, but exited before recording any.
type LastRun struct {
	Node   cache.NodeID
	End    time.Time // when it last wrote its files
	Clean  bool      // true if it shut down cleanly, with everything written
	Linked []string  // StoredMember.Node of the peers that were linked at the end
}

// A crash describes the unclean end of a process. Its JSON form is stored in the files.
type crash struct {
	Node   cache.NodeID   `json:"node"`   // the process that crashed
	End    int64          `json:"end"`    // when it last wrote its files (ms)
	Newest int64          `json:"newest"` // time of the newest write that the region had received, in Unix ms
	Linked []cache.NodeID `json:"linked"` // the peer processes that were linked at the end
}

// A crashNote keeps a crash on record in the files until the region has been loaded. Without the
// note, a process that exits before reaching the cluster would hide its predecessor's crash from
// the next start.
type crashNote struct {
	Crash crash `json:"crash"`
	// Writer is the process that wrote the note. The note is obsolete if another process has written notes
	// since.
	Writer cache.NodeID `json:"writer"`
}

// crashes returns the crashes whose unreplicated changes may still be in a restored region, oldest first.
// It leaves out a process that had no links, because no peer can have outlived it.
func (s *Stored) crashes(region string) (list []crash) {
	var note crashNote
	if err := json.Unmarshal([]byte(s.CrashNotes[region]), &note); err == nil && note.Writer == s.LastRun.Node {
		list = append(list, note.Crash)
	}
	coverage := s.Coverages[region]
	last := crash{Node: s.LastRun.Node, End: s.LastRun.End.UnixMilli(), Newest: cache.Stamp{Time: coverage.Newest()}.UnixMilli()}
	for _, id := range s.LastRun.Linked {
		if node, err := strconv.ParseUint(id, 16, 64); err == nil {
			last.Linked = append(last.Linked, cache.NodeID(node))
		}
	}
	if !s.LastRun.Clean && len(last.Linked) > 0 {
		list = append(list, last)
	}
	return list
}

// CrashNote returns the text to store in the files, and to pass in Stored.CrashNotes at the next
// start. The text is empty once the region has been loaded. needed is false if this process has no
// note to write or clear for the region.
func (rp *Repairer) CrashNote(region string) (text string, needed bool) {
	s := rp.restartWait.files()
	if _, restored := s.Coverages[region]; !restored {
		return "", false
	}
	if _, loaded := rp.restartWait.loaded.Load(region); loaded {
		return "", true
	}
	crashes := s.crashes(region)
	if len(crashes) == 0 {
		return "", false
	}
	if rp.supervisor.IsFilled(region) {
		rp.restartWait.loaded.Store(region, true)
		return "", true
	}
	encoded, _ := json.Marshal(crashNote{Crash: crashes[0], Writer: rp.c.Node})
	return string(encoded), true
}

// dropUnreplicated discards the changes that this node made or received just before a crash, and
// that never reached the peer. It does so only if the peer's cluster kept serving after the crash.
// theirs is the first coverage that the peer has sent.
//
// A peer that evicts counts too. It knows which writes it has received, and would otherwise pass
// these changes on before a full replica is linked.
func (rp *Repairer) dropUnreplicated(l *link, region string, theirs *peerCoverage) {
	s := rp.restartWait.files()
	own, restored := s.Coverages[region]
	r, ok := rp.mesh.ExistingRegion(region).(PersistentRegion)
	if !ok || !restored || (!theirs.serving && !theirs.lossy) || rp.supervisor.IsFilled(region) {
		return
	}
	outlived := s.crashesOutlivedBy(l, region, theirs)
	if len(outlived) == 0 {
		return
	}
	if theirs.lacks(rp.storedName()) {
		// the peer reports that it lacks this node's files, so they must be merged in full
		return
	}
	// Stop claiming the writes before dropping them, or their absence would look like removals.
	rp.WithdrawCoverage(region)
	dropped := r.DropChanges(func(stamp cache.Stamp) bool {
		return !theirs.Covers(stamp) && slices.ContainsFunc(outlived, func(c crash) bool {
			known := own.Writers[stamp.Node] != 0 || stamp.Node == c.Node
			return known && c.isAmongLastChanges(stamp, rp.c.LinkTimeout)
		})
	})
	// withdraw again, to invalidate the rounds with other peers that began during the drop
	rp.WithdrawCoverage(region)
	rp.Compare()
	if dropped > 0 {
		// Remove the discarded changes from the files too. A damaged log is read only up to the damage, which
		// could restore them without the later records that discard them.
		r.CompactFiles()
		rp.c.Logger.Info("changes that had not reached the running cluster are discarded", "region", region, "keys", dropped)
	}
}

// isAmongLastChanges reports whether a change was made so shortly before the crash that a link may have been dead
// without the process noticing.
func (c crash) isAmongLastChanges(stamp cache.Stamp, linkTimeout time.Duration) bool {
	since, until := c.End-2*linkTimeout.Milliseconds(), max(c.End+staleBy.Milliseconds(), c.Newest)
	return since <= stamp.UnixMilli() && stamp.UnixMilli() <= until
}

// crashesOutlivedBy returns the crashes after which the peer's cluster has kept serving: a process that was linked
// at the crash is the peer itself, or has written well after the crash.
func (s *Stored) crashesOutlivedBy(l *link, region string, theirs *peerCoverage) []crash {
	return slices.DeleteFunc(s.crashes(region), func(c crash) bool {
		later := cache.StampAt(c.End+staleBy.Milliseconds(), 0).Time
		return !slices.ContainsFunc(c.Linked, func(node cache.NodeID) bool { return node == l.process.Node || theirs.Writers[node] > later })
	})
}
