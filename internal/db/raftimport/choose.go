// SPDX-License-Identifier: Apache-2.0

package raftimport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A stage says how far the import of a region has got on one host.
type stage string

const (
	stageNone    stage = ""        // the host knows of nothing to import, and serves the region
	stageWaiting stage = "waiting" // the host keeps the region closed
	stageCopying stage = "copying" // the host is the source, and may have written to the database
	stageDone    stage = "done"    // the database has the keys, and the host serves the region
)

func (s stage) isPending() bool { return s == stageWaiting || s == stageCopying }

// progress is what a host records about the import of a region.
type progress struct {
	Stage stage `json:"stage"`
	// Awaits lists the hosts that a host without files waits for.
	Awaits []string `json:"awaits,omitempty"`
	// At stageDone, Imported describes the log that was imported, and Forced is set if an operator has
	// discarded all other replicas. A file of release e2c1e59c may also have both fields at stageWaiting,
	// if a rollback has undone the import.
	Imported summary `json:"imported,omitzero"`
	Forced   bool    `json:"forced,omitempty"`
}

// covers reports whether a finished import leaves nothing to take from the given files, which may be
// nil.
func (p *progress) covers(files *summary) bool {
	if p.Forced || files == nil || files.Witness || !files.Written {
		return true
	}
	if files.Group == p.Imported.Group {
		return files.Last.compare(p.Imported.Last) <= 0
	}
	return slices.Contains(p.Imported.Replaces, files.Group)
}

// A report is one host's answer about a region.
type report struct {
	progress
	Name    string   `json:"name"`
	Primary string   `json:"primary"` // the primary of the host's databases
	Witness bool     `json:"witness"`
	Files   *summary `json:"files"` // nil if the host has no files
	// Leads is set if the host is the primary and has its lease, and HasWrites if its database has ever had a write.
	Leads     bool `json:"leads"`
	HasWrites bool `json:"has_writes"`
}

// primaryOf returns the report of the databases' primary, or an empty report if the primary has not
// answered.
func primaryOf(reports []*report) *report {
	if i := slices.IndexFunc(reports, func(r *report) bool { return r.Leads }); i >= 0 {
		return reports[i]
	}
	return new(report)
}

// A choice says which files hold a region's newest contents.
type choice struct {
	source  *report // the newest log among the hosts with data; nil if no such host has had a write
	witness *report // a witness whose log is newer than the source's, or nil
	// doubts lists the reasons why another copy may be newer. Only an operator may override them.
	doubts []string
}

// choose compares the reports of all hosts that have answered. The first report is this host's.
//
// A majority of the voters has every committed entry of its group, but cannot know whether one of
// the others was recovered, and has since served a new group alone. The choice is therefore in doubt
// unless all members have answered.
func choose(reports []*report) (c choice) {
	// Leave out the groups that a recovery has replaced. If several groups with writes remain, the
	// operator picks one by running lateral recover on one of its hosts.
	var replaced []uint64
	for _, r := range reports {
		if r.Files != nil {
			replaced = append(replaced, r.Files.Replaces...)
		}
	}
	current := slices.DeleteFunc(slices.Clone(reports), func(r *report) bool {
		return r.Files == nil || r.Files.Group == 0 || slices.Contains(replaced, r.Files.Group)
	})
	if i := slices.IndexFunc(current, func(r *report) bool { return r.Files.Written }); i >= 0 {
		c.findNewest(current, current[i].Files.Group)
	}
	// Look for copies that cannot be compared.
	if absent := absentMembers(reports, current); len(absent) > 0 {
		c.doubt("%s did not answer, and may have newer data (start all hosts with this release)", strings.Join(absent, ", "))
	}
	// If the files are unchanged since an import that has been undone, the earlier release has never served
	// them again. The writes since that import are then the newest.
	isUndone := func(r *report) bool { return r.Stage.isPending() && r.Imported.Group != 0 && r.covers(c.source.Files) }
	if c.source != nil && slices.ContainsFunc(reports, isUndone) {
		c.doubt("the writes since the first upgrade are only in the saved state unused-… of a host that has run the earlier release again (afterwards, lateral restore unused --db N --merge on that host brings them back)")
	}
	for _, r := range reports {
		if r.Witness {
			continue // every committed entry is also on a host with data
		}
		if r.Files != nil && r.Files.Damage != "" {
			c.doubt("the files of %s are damaged (%s)", r.Name, r.Files.Damage)
		} else if slices.ContainsFunc(current, func(other *report) bool { return c.hasLostFiles(r, other, reports) }) {
			c.doubt("the files of %s are missing, or older than the other hosts have seen them", r.Name)
		}
	}
	return c
}

func (c *choice) doubt(format string, args ...any) {
	c.doubts = append(c.doubts, fmt.Sprintf(format, args...))
}

// findNewest sets the source and the witness to members of a group.
func (c *choice) findNewest(current []*report, group uint64) {
	newer := func(r, than *report) bool {
		return than == nil || cmp.Or(r.Files.Last.compare(than.Files.Last), cmp.Compare(than.Name, r.Name)) > 0
	}
	for _, r := range current {
		switch {
		case r.Files.Group != group && r.Files.Written:
			c.doubt("%s belongs to a separate group, which has other writes", r.Name)
		case r.Files.Group != group:
		case r.Witness && newer(r, c.witness):
			c.witness = r
		case !r.Witness && newer(r, c.source):
			c.source = r
		}
	}
	if c.source == nil {
		c.doubt("only the witness %s has files, and a witness holds no keys", c.witness.Name)
	} else if c.witness != nil && c.witness.Files.Last.compare(c.source.Files.Last) <= 0 {
		c.witness = nil
	}
}

// absentMembers returns the names of the hosts that any report mentions, and that have not answered.
// A member is known by its Raft ID too, so its host may have been renamed.
func absentMembers(reports, current []*report) []string {
	absent := map[string]bool{}
	for _, r := range reports {
		for _, name := range r.Awaits {
			absent[name] = true
		}
	}
	for _, r := range current {
		for id, m := range r.Files.Members {
			if !hasID(reports, id) {
				absent[cmp.Or(m.Name, fmt.Sprintf("the member %x", id))] = true
			}
		}
	}
	for _, r := range reports {
		delete(absent, r.Name)
	}
	return slices.Sorted(maps.Keys(absent))
}

func hasID(reports []*report, id uint64) bool {
	return slices.ContainsFunc(reports, func(r *report) bool { return r.Files != nil && r.Files.ID == id })
}

// hasLostFiles reports whether, according to the files of another member, the host r once had files
// that it no longer has: a later revision, or the files of a voter.
func (c *choice) hasLostFiles(r, other *report, reports []*report) bool {
	// A lagging member may list voters that have since been replaced.
	listsVoters := c.source == nil || other == c.source || other == c.witness
	for id, m := range other.Files.Members {
		rolledBack := r.Files != nil && r.Files.ID == id && r.Files.Revision < m.Revision
		if rolledBack || (listsVoters && m.Votes && m.Name == r.Name && !hasID(reports, id)) {
			return true
		}
	}
	return false
}
