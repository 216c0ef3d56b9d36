// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"lateral/internal/cluster/mesh"
)

// The files of a host that has been off for long do not name the members that have joined since, and these
// may have the newest data. So coverage frames name the members that the sender lacks.

// The bounds of that list.
const (
	maxLacking      = 16
	maxLackingBytes = 24 << 10
)

// encodeLacking returns the members that are awaited or missing as JSON, or "" if there are none.
func (u *restartWait) encodeLacking() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	var list []StoredMember
	for _, name := range slices.Sorted(maps.Keys(u.members)) {
		if member := u.members[name]; member.Missing || u.awaited[name] {
			list = append(list, StoredMember{Name: name, Until: member.Until, Missing: member.Missing})
		}
	}
	for n := min(len(list), maxLacking); n > 0; n-- {
		if text, _ := json.Marshal(list[:n]); len(text) <= maxLackingBytes {
			return string(text)
		}
	}
	return ""
}

func readLacking(s *mesh.Payload) (list []StoredMember) {
	text := s.TextUpTo(maxLackingBytes)
	if text == "" {
		return nil
	}
	err := json.Unmarshal([]byte(text), &list)
	unprintable := func(member StoredMember) bool { return mesh.Clean(member.Name, 2*mesh.MaxName+1) != member.Name }
	if err != nil || len(list) > maxLacking || slices.ContainsFunc(list, unprintable) {
		s.Fail("a bad list of members")
	}
	return list
}

// learnMembers has a node wait for the members that a peer waits for, and miss those that it misses. A node that
// serves does so only if the peer's data is new to it, or if it lacks members itself.
func (rp *Repairer) learnMembers(region string, theirs *peerCoverage) {
	r, u := rp.mesh.ExistingRegion(region), &rp.restartWait
	if r == nil || len(theirs.absentMembers) == 0 {
		return
	}
	own := rp.coveragesOf(r)[region]
	if !theirs.loading && own.Common(&theirs.Coverage) != 0 && !u.lacksMembers() {
		return
	}
	_, restored := u.files().Coverages[region]
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, member := range theirs.absentMembers {
		if member.Name == rp.storedName() || u.met[member.Name] != "" {
			continue
		}
		if u.members[member.Name] == nil {
			u.add(StoredMember{Name: member.Name, Until: cmp.Or(member.Until, rp.c.Now().UnixMilli())})
		}
		switch {
		case member.Missing, !theirs.loading:
			rp.markMissingLocked([]string{member.Name})
		case restored && u.members[member.Name] != nil:
			u.awaited[member.Name] = true
		}
	}
}
