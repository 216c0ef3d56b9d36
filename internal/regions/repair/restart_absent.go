// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"lateral/internal/cluster/mesh"
)

// The files of a host that has been down for a long time do not list the members that have joined
// since, although those members may have the newest data. Coverage frames therefore list the
// members whose files the sender lacks, so that the receiver can wait for them too.

// These limits on the list of absent members in a coverage frame bound the memory that a peer can
// make this node use.
const (
	maxLacking      = 16
	maxLackingBytes = 24 << 10
)

// encodeLacking returns a JSON list of the members whose files this node is waiting for or serving
// without, or "" if there are none. The list is shortened to fit the limits.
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

// learnMembers adopts a peer's list of the members whose files it lacks. This node then waits for
// those members too, or marks them as missing if it or the peer has stopped waiting.
func (rp *Repairer) learnMembers(region string, theirs *peerCoverage) {
	r, u := rp.mesh.ExistingRegion(region), &rp.restartWait
	if r == nil || len(theirs.absentMembers) == 0 {
		return
	}
	own := rp.coveragesOf(r)[region]
	// A node that is already serving ignores the list, unless it lacks members itself or has no
	// write in common with the peer. (theirs.loading describes this node's region, not the peer's.)
	if !theirs.loading && own.Common(&theirs.Coverage) != 0 && !u.lacksMembers() {
		return
	}
	_, restored := u.files().Coverages[region]
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, member := range theirs.absentMembers {
		// Skip this node itself, and members whose data it has already merged.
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
