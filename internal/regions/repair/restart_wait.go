// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// A node that keeps regions in files also records which other members do, because their files may
// be newer. After a restart, its regions serve no clients until they have been compared with a
// running cluster or with all of those members, or until a timeout. Members that have not appeared
// by then are marked as missing, and are not waited for again.

// A StoredMember describes a node that keeps files. Its name stays the same across restarts.
type StoredMember struct {
	Name    string `json:"name"`
	Node    string `json:"node"`              // ID of its last process; "" if it is known only from a peer's list
	Until   int64  `json:"until,omitempty"`   // when the last link to it closed, in Unix ms; 0 while it is linked
	Missing bool   `json:"missing,omitempty"` // this node serves without its data
	// Received is the time (Unix ms) up to which this node has received the member's changes. It is 0
	// while a link keeps this node up to date, and in the files of earlier releases. See denial.go.
	Received int64 `json:"received,omitempty"`
}

// Stored is the state of an endpoint that a node reads from its files at startup.
type Stored struct {
	End time.Time // when the files were last written
	// Wait is how long the regions wait for Members after the restart.
	Wait time.Duration
	// Endless is set if Wait does not apply, because a region has been a database, here or on a peer. Another host may then have
	// acknowledged writes that this one lacks, or may still be granting locks.
	Endless   bool
	Members   []StoredMember
	Coverages map[string]converge.Coverage // the writes that the files contain, for each restored region
	// LacksRecords means that the snapshot was damaged. The files then lack changes that Members
	// lists as received.
	LacksRecords bool

	LastRun    LastRun
	CrashNotes map[string]string // by region: the last result of Repairer.CrashNote
}

const (
	// memberMemory is how long a member without a link is remembered.
	memberMemory = 30 * 24 * time.Hour
	// missingTimeout is how long after the start tombstones are kept for members that have not come back.
	missingTimeout = 24 * time.Hour
)

// A restartWait tracks the other members that keep files, and which of them this node is waiting
// for after a restart. No other lock of this package is taken while its lock is held.
type restartWait struct {
	stored atomic.Pointer[Stored] // nil before Restore
	// set of the regions that have loaded once, and so need no crashNote even if a rejoin loads
	// them again
	loaded sync.Map

	mu      sync.Mutex // guards what follows
	members map[string]*StoredMember
	// by member name: the time (Unix ms) up to which the changes of the member's earlier processes
	// have been received
	together map[string]int64
	awaited  map[string]bool // names of the members still waited for; empty once the wait is over
	// by member name: the ID of its last process with which this node has completed a round
	met map[string]string
	// restored regions that need not wait any longer, usually because they were compared with a
	// running cluster
	running map[string]bool
	// deadline is when the node stops waiting for the awaited members.
	deadline time.Time
}

// files returns the state that was passed to Restore, or an empty Stored before that.
func (u *restartWait) files() *Stored { return cmp.Or(u.stored.Load(), &noFiles) }

var noFiles Stored

// memberName returns the peer's StoredMember name. If the peer has this node's own name, as on a
// cloned machine, the result includes its address. Otherwise neither node would wait for the
// other's files.
func (l *link) memberName() string {
	name := l.process.Host + "/" + l.process.Service
	if name != l.rp.storedName() {
		return name
	}
	return TwinName(l.process.Host, l.process.Service, l.Link.Party().Addr)
}

// TwinName returns the StoredMember name of a peer that has the same host name and service as this
// node. address is the peer's IP address and port.
func TwinName(host, service, address string) string {
	at, _ := netip.ParseAddrPort(address)
	return host + "@" + at.Addr().Unmap().String() + "/" + service
}

// recognizeSelf finds the entry of a peer's list that refers to this node by its TwinName, and
// gives it this node's plain name.
func (l *link) recognizeSelf(list []StoredMember) []StoredMember {
	for i := range list {
		if list[i].Name == TwinName(l.rp.c.Host, l.rp.c.Service, l.Link.LocalAddr().String()) {
			list[i].Name = l.rp.storedName()
		}
	}
	return list
}

// storedName is the name of this node as a StoredMember.
func (rp *Repairer) storedName() string { return rp.c.Host + "/" + rp.c.Service }

// Restore passes the Repairer the state that the node has read from its files. It must be called
// only once. No link may be up yet, unless all of the node's regions are databases.
func (rp *Repairer) Restore(s Stored) {
	rp.restartWait.restore(&s, rp.storedName())
	rp.coverages.mu.Lock()
	defer rp.coverages.mu.Unlock()
	for region, c := range s.Coverages {
		own := rp.coverages.ofLocked(region)
		own.Merge(&c)
		own.Restored = true
	}
}

func (u *restartWait) restore(s *Stored, self string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stored.Store(s)
	u.deadline, u.running = time.Now().Add(s.Wait), map[string]bool{}
	for _, member := range s.Members {
		if member.Name == self { // the files were copied from a peer, so they list this node
			continue
		}
		if u.members[member.Name] != nil { // it has been linked since the start
			continue
		}
		if member.Until == 0 {
			member.Until = s.End.UnixMilli()
		}
		if s.LacksRecords {
			member.Received = nothingReceived
		}
		u.add(member)
		if !member.Missing {
			u.awaited[member.Name] = true
		}
	}
}

func (u *restartWait) add(member StoredMember) {
	if u.members == nil {
		u.members, u.together, u.awaited = map[string]*StoredMember{}, map[string]int64{}, map[string]bool{}
		u.met = map[string]string{}
	}
	if len(u.members) < converge.MaxMembers {
		u.members[member.Name] = &member
	}
}

// linked updates the record of a member whose link has come up. A member that no longer keeps files
// or receives changes is forgotten.
func (u *restartWait) linked(l *link) {
	u.mu.Lock()
	defer u.mu.Unlock()
	h := &l.process
	next := StoredMember{Name: l.memberName(), Node: h.Node.String(), Received: nothingReceived}
	if was := u.members[next.Name]; was != nil {
		next.Missing = was.Missing
		// A link delivers nothing for certain until a round has completed, so carry the old time over.
		if was.Node != "" {
			next.Received = u.receivedFrom(was, l.rp.c.LinkTimeout)
		}
		if was.Node != next.Node {
			u.together[next.Name] = next.Received
		}
	}
	delete(u.members, next.Name)
	if h.Persists && h.Receive {
		u.add(next)
	} else {
		delete(u.awaited, next.Name)
	}
}

// unlinked records when the link to a member has closed, and how far its changes have arrived.
func (u *restartWait) unlinked(l *link) {
	now := l.rp.c.Now().UnixMilli()
	received := l.receivedUntil(now)
	u.mu.Lock()
	defer u.mu.Unlock()
	member := u.members[l.memberName()]
	if member == nil || member.Node != l.process.Node.String() {
		return
	}
	member.Until = now
	// Without a complete round, older changes may be missing however far the log has been read.
	if u.met[member.Name] == member.Node {
		member.Received = max(member.Received, received)
	}
}

// merged records that this node has completed a round with the peer, so the peer's files are no
// longer awaited or missing.
func (u *restartWait) merged(l *link) {
	u.mu.Lock()
	defer u.mu.Unlock()
	name := l.memberName()
	delete(u.awaited, name)
	member := u.members[name]
	if member == nil {
		return
	}
	u.met[name], member.Received = member.Node, 0
	if member.Missing {
		member.Missing = false
		l.rp.c.Logger.Info("a host that was missing is back, and its data is merged", "node", name)
	}
}

// Members returns the other nodes that keep files, sorted by name. Once this node has run for an
// hour, Members forgets the nodes that have had no link for memberMemory.
func (rp *Repairer) Members() (list []StoredMember) {
	u, oldest := &rp.restartWait, rp.c.Now().Add(-memberMemory).UnixMilli()
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(u.members)) {
		member := u.members[name]
		ranWithout := member.Until != 0 && member.Until < oldest && rp.c.Now().Sub(rp.began) > time.Hour
		if ranWithout {
			delete(u.members, name)
			delete(u.awaited, name)
			continue
		}
		list = append(list, *member)
	}
	return list
}

// ForgetStored forgets the unlinked members that match a member name or host name, so that regions
// stop waiting for their files. It returns their names.
func (rp *Repairer) ForgetStored(nameOrHost string) (names []string) {
	u := &rp.restartWait
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(u.members)) {
		matches := name == nameOrHost || strings.HasPrefix(name, nameOrHost+"/") || strings.HasPrefix(nameOrHost, name+".")
		if matches && u.members[name].Until != 0 {
			delete(u.members, name)
			delete(u.awaited, name)
			names = append(names, name)
		}
	}
	rp.supervisor.Reconcile()
	return names
}

// KeepStored forgets all unlinked members except the named ones. It also keeps this node's twins (see
// TwinName), because their names do not say which host they are.
func (rp *Repairer) KeepStored(names []string) {
	for _, member := range rp.Members() {
		isTwin := strings.HasPrefix(member.Name, rp.c.Host+"@")
		if member.Until != 0 && !isTwin && !slices.Contains(names, member.Name) {
			rp.ForgetStored(member.Name)
		}
	}
}

// lacksMembers reports whether any member is awaited or missing, and so may have newer data in its
// files.
func (u *restartWait) lacksMembers() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, member := range u.members {
		if member.Missing {
			return true
		}
	}
	return len(u.awaited) > 0
}

// ExpectsFiles reports whether tombstones must be kept because an absent member may return with old
// files.
func (rp *Repairer) ExpectsFiles() bool {
	return rp.c.Now().Sub(rp.began) < missingTimeout && rp.restartWait.lacksMembers()
}

// stoppedAt returns the stamp time of the newest write in a region's files, for
// peerCoverage.stopped. It returns 0 if the region was not restored, or has finished loading and
// lacks no member's files.
func (rp *Repairer) stoppedAt(region string) uint64 {
	stored, restored := rp.restartWait.files().Coverages[region]
	if !restored || (rp.supervisor.IsFilled(region) && !rp.restartWait.lacksMembers()) {
		return 0
	}
	return max(stored.Newest(), 1)
}

// continuesFiles reports whether a peer's region shares any write with this node's files, or the
// files record no writes. A peer that started empty, for example after losing its disk, shares
// none. Syncing with such a peer is no substitute for waiting for the other members.
func (rp *Repairer) continuesFiles(region string, theirs *converge.Coverage) bool {
	stored := rp.restartWait.files().Coverages[region]
	return len(stored.Writers) == 0 || stored.Common(theirs) != 0
}

// isRunning reports whether a region has been compared with this peer, and the peer can stand in
// for the cluster: it either kept running while this node was down, or has already finished its own
// wait for other members' files.
func (p *peer) isRunning(region string) bool {
	if !p.rp.supervisor.SyncedWithFullCopy(p.Member, region) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if theirs := p.coverages.regions[region]; theirs != nil && theirs.lossy {
		return false
	}
	_, restored := p.rp.restartWait.files().Coverages[region]
	return p.coverages.related[region] || !restored
}

// isRunningWhole reports whether the region has been compared with this peer as part of a running
// cluster, and the peer lacks no member's files.
func (p *peer) isRunningWhole(region string) bool {
	theirs := p.knownCoverages()[region]
	return p.isRunning(region) && (theirs == nil || len(theirs.absentMembers) == 0)
}

// isInRestartWait reports whether the peer has restored a region from its files, and is not serving
// it yet.
func (p *peer) isInRestartWait(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	theirs := p.coverages.regions[region]
	return theirs != nil && theirs.stopped != 0 && !p.rp.supervisor.HasCopy(p.Member, region)
}

// awaitsFiles returns a description of the members whose files a region is waiting for, or "". The
// caller holds loads.mu.
func (rp *Repairer) awaitsFiles(region string, now time.Time) string {
	// A database does not wait here. It waits for these members, without a timeout, before it forms
	// its first view.
	if rp.mesh.Catalog().IsOrdered(region) {
		return ""
	}
	u, peers := &rp.restartWait, rp.peers(rp.memberList.Linked())
	running := slices.ContainsFunc(peers, func(p *peer) bool { return p.isRunning(region) })
	_, restored := u.files().Coverages[region]
	reuniting := slices.IndexFunc(peers, func(p *peer) bool { return p.isInRestartWait(region) })
	// A region that was not restored waits along with a peer that is still waiting for other
	// members' files.
	if !restored && !running && reuniting >= 0 {
		return "waiting with " + textfmt.Host(peers[reuniting].Member.Name()) + " for the files of other hosts"
	}
	if !rp.persists(region) {
		return ""
	}
	whole := slices.ContainsFunc(peers, func(p *peer) bool { return p.isRunningWhole(region) })
	u.mu.Lock()
	defer u.mu.Unlock()
	names := slices.Sorted(maps.Keys(u.awaited))
	// A sync with a running cluster ends the region's wait.
	if running && restored {
		u.running[region] = true
		// the running cluster lacks members too, so it may not have the awaited members' data
		if !whole {
			rp.markMissingLocked(names)
		}
		// End the node's wait only when every restored region is done, because the peer may have
		// only some of the regions.
		if len(u.running) == len(u.files().Coverages) {
			clear(u.awaited)
		}
	}
	if len(names) == 0 || running {
		return ""
	}
	if u.files().Endless {
		return fmt.Sprintf("waiting for %s, which may have newer data on disk; if a host is permanently down, run lateral forget", strings.Join(textfmt.Redis.Names(names), ", "))
	}
	if left := u.deadline.Sub(now); left > 0 {
		return fmt.Sprintf("waiting up to %v for %s, which may have newer data on disk", left.Round(time.Second), strings.Join(textfmt.Redis.Names(names), ", "))
	}
	rp.markMissingLocked(names)
	clear(u.awaited)
	return ""
}

// release ends a region's wait for the files of other members.
func (u *restartWait) release(region string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, restored := u.files().Coverages[region]; restored {
		u.running[region] = true
	}
	if len(u.running) == len(u.files().Coverages) {
		clear(u.awaited)
	}
}

// markMissingLocked records that this node serves without the data of the named members, and logs a
// warning for each. The caller holds restartWait.mu.
func (rp *Repairer) markMissingLocked(names []string) {
	for _, name := range names {
		if member := rp.restartWait.members[name]; member != nil && !member.Missing {
			member.Missing = true
			rp.c.Logger.Warn("continuing without a host that has not started", "node", name, "effect", member.Effect())
		}
	}
}

// Effect describes, for an operator, which data is unavailable while the member is missing.
func (member *StoredMember) Effect() string {
	since := "its last start"
	if member.Until != 0 {
		since = time.UnixMilli(member.Until).UTC().Format(time.DateTime + " MST")
	}
	return fmt.Sprintf("writes and deletions that %s has received since %s are missing until it is back", textfmt.Host(member.Name), since)
}

// isCompared reports whether a loading region needs no further round with the peer. A restored
// region needs a round started by each side. For example, the first round may only merge two
// versions of a hash, and the second then removes a deleted field.
func (p *peer) isCompared(region string) bool {
	_, restored := p.rp.restartWait.files().Coverages[region]
	state := p.Member.State()
	return state.Compared[region] > 0 && (state.Through > 0 || !restored)
}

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
