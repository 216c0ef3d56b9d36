// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
)

// A region's mode may be different at the next start. Three notes in the data files tell that start whether the
// stored keys are safe to serve in the other mode. The files of e2c1e59c and earlier releases have none of them.
const (
	// loggedNote says whether the log accounts for all keys of the region. That is not so for a cache region.
	loggedNote, isLogged, isUnlogged = "logged\x00", "1", "0"
	mixedNote                        = "mixed\x00"    // see modeNotes.mixed
	unmergedNote                     = "unmerged\x00" // see modeNotes.unmerged
)

// modeNotes holds what the data files record about a replicated cache region.
type modeNotes struct {
	// wasDatabase is set if the region was a database in the last run. It is cleared once the region is loaded.
	wasDatabase atomic.Bool
	// mixed is set if another host may have the region as a database. After a restart, this host then waits for it.
	mixed atomic.Bool
	// unmerged lists the hosts that may lack this host's writes, separated by commas. It is nil or empty if there are none.
	unmerged atomic.Pointer[string]
}

// UpdateModeNotes runs every second, and once more before a stopping node closes its links.
func (r *Region) UpdateModeNotes() {
	if r.Cache == nil || !r.Persists() || !r.LoadedNow() {
		return
	}
	notes := &r.modeNotes
	notes.wasDatabase.Store(false)
	if r.Mode() != ccf.ModeReplicate {
		return
	}
	var unmerged []string
	isOrderedElsewhere := false
	for _, e := range r.Gate.Endpoints {
		isOrderedElsewhere = isOrderedElsewhere || e.Net.Mesh.IsOrderedElsewhere(r.Name())
		for _, member := range e.Repairer.Members() {
			if member.Until != 0 || member.Received != 0 {
				unmerged = append(unmerged, member.Name)
			}
		}
	}
	// A host that is missing may still have the mode with which it was last seen.
	notes.mixed.Store(isOrderedElsewhere || notes.mixed.Load() && len(unmerged) > 0)
	notes.unmerged.Store(new(strings.Join(unmerged, ", ")))
}

// AddModeNotes adds the region's notes to those that the data files store.
func (r *Region) AddModeNotes(notes map[string]string) {
	name := r.Name()
	notes[loggedNote+name], notes[mixedNote+name], notes[unmergedNote+name] = isUnlogged, "", ""
	if r.modeNotes.wasDatabase.Load() || (r.Replicator != nil && !r.modeChange.uncompared.Load()) {
		notes[loggedNote+name] = isLogged
	}
	if r.modeNotes.mixed.Load() {
		notes[mixedNote+name] = "1"
	}
	if hosts := r.modeNotes.unmerged.Load(); hosts != nil {
		notes[unmergedNote+name] = *hosts
	}
}

// CheckModeNotes refuses to make a database of a cache region whose writes another host may lack. The hosts of a
// database do not merge their keys, so the full sync from that host would discard the writes.
// linked lists the hosts that a running node has met since it wrote the notes.
func CheckModeNotes(notes map[string]string, c *ccf.Config, linked []string) error {
	for note, hosts := range notes {
		name, isNote := strings.CutPrefix(note, unmergedNote)
		hosts = strings.Join(slices.DeleteFunc(strings.Split(hosts, ", "), func(h string) bool { return slices.Contains(linked, h) }), ", ")
		if settings, _ := c.Region(name); isNote && hosts != "" && settings.Mode == ccf.ModeOrdered && settings.Persist {
			return fmt.Errorf("%s has had Mode=replicate on this host, and %s may lack its writes: run this host with Mode=replicate, "+
				"and change the mode once lateral mesh shows all hosts, or after lateral forget for a host that is lost", textfmt.Region(name), hosts)
		}
	}
	return nil
}

// ReadModeNotes must be called before the files are written again. It reports whether the region is a database
// with keys that its log does not account for. The host then needs a full sync, because after resuming the log
// it would serve those keys until the next comparison.
func (r *Region) ReadModeNotes(notes map[string]string) (needsFullSync bool) {
	logged := notes[loggedNote+r.Name()]
	r.modeChange.uncompared.Store(logged != isLogged)
	if r.Cache != nil {
		r.modeNotes.wasDatabase.Store(logged == isLogged)
		r.modeNotes.mixed.Store(notes[mixedNote+r.Name()] != "")
		r.modeNotes.unmerged.Store(new(notes[unmergedNote+r.Name()]))
	}
	return logged == isUnlogged && r.Replicator != nil
}

// MayMeetDatabase reports whether the notes show that another host may have this cache region as a database.
func (r *Region) MayMeetDatabase(notes map[string]string) bool {
	return r.Cache != nil && (notes[loggedNote+r.Name()] == isLogged || notes[mixedNote+r.Name()] != "")
}
