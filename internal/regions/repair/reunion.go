// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"cmp"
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
)

// A node that keeps regions in files also records the members that do. After a restart its regions answer no
// client until they have been compared with a cluster that is running, or with all of those members, or until
// a time is over. The members that it has not met by then are missing, and are not waited for again.

// A StoredMember is a node that keeps files, under a name that outlasts its process.
type StoredMember struct {
	Name    string `json:"name"`
	Node    string `json:"node"`              // its last process; "" if only a peer has met it
	Until   int64  `json:"until,omitempty"`   // when the last link ended (ms); 0 while there is one
	Missing bool   `json:"missing,omitempty"` // this node serves without its data
}

// Stored is what a node has recorded of an endpoint before it stopped.
type Stored struct {
	End       time.Time // of the files
	Wait      time.Duration
	Members   []StoredMember
	Coverages map[string]converge.Coverage // of each region that is restored

	LastRun    LastRun
	CrashNotes map[string]string // by region: the last result of Repairer.CrashNote
}

const (
	// memberMemory is how long a member without a link is remembered.
	memberMemory = 30 * 24 * time.Hour
	// missingTimeout is how long after the start tombstones are kept for members that have not come back.
	missingTimeout = 24 * time.Hour
)

// A restartWait is the state of the members that keep files. Its lock is taken last.
type restartWait struct {
	stored atomic.Pointer[Stored] // nil before Restore
	loaded sync.Map               // the keys are the regions that need no crashNote any more, even if a rejoin loads them again

	mu       sync.Mutex // guards what follows
	members  map[string]*StoredMember
	together map[string]int64  // by name: until when (ms) a member was linked before its present process
	awaited  map[string]bool   // names; empty once the wait is over
	met      map[string]string // by name: the last process that this one has been compared with
	running  map[string]bool   // restored regions that have been compared with a running cluster
	deadline time.Time
}

// files returns what Restore was given, or nothing.
func (u *restartWait) files() *Stored { return cmp.Or(u.stored.Load(), &noFiles) }

var noFiles Stored

// memberName is the name of the peer as a StoredMember. A peer with this node's own name, as on a cloned machine, is named
// with its address: else neither would wait for the other's files.
func (l *link) memberName() string {
	name := l.process.Host + "/" + l.process.Service
	if name != l.rp.storedName() {
		return name
	}
	return TwinName(l.process.Host, l.process.Service, l.Link.Party().Addr)
}

// TwinName is the name of a StoredMember at host:port that has the host name and service of this node.
func TwinName(host, service, address string) string {
	at, _ := netip.ParseAddrPort(address)
	return host + "@" + at.Addr().Unmap().String() + "/" + service
}

// recognizeSelf gives this node its own name in a list of the peer.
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

// Restore is called once by a node that has read its files. Only one whose regions are all ordered may have links by then.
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
		if member.Name == self { // the files are a copy of a peer's
			continue
		}
		if u.members[member.Name] != nil { // it has been linked since the start
			continue
		}
		if member.Until == 0 {
			member.Until = s.End.UnixMilli()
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

// linked records a peer that keeps files.
func (u *restartWait) linked(l *link) {
	u.mu.Lock()
	defer u.mu.Unlock()
	h := &l.process
	next := StoredMember{Name: l.memberName(), Node: h.Node.String()}
	if was := u.members[next.Name]; was != nil {
		next.Missing = was.Missing
		_, seen := u.together[next.Name]
		merged := !seen || u.met[next.Name] == was.Node // else its link has ended before all had arrived
		if was.Node != next.Node && was.Node != "" && merged {
			u.together[next.Name] = was.Until
		}
	}
	delete(u.members, next.Name)
	if h.Persists && h.Receive {
		u.add(next)
	} else {
		delete(u.awaited, next.Name)
	}
}

func (u *restartWait) unlinked(l *link) {
	u.mu.Lock()
	defer u.mu.Unlock()
	member := u.members[l.memberName()]
	if member != nil && member.Node == l.process.Node.String() {
		member.Until = l.rp.c.Now().UnixMilli()
	}
}

// merged is called when a round of this node is complete.
func (u *restartWait) merged(l *link) {
	u.mu.Lock()
	defer u.mu.Unlock()
	name := l.memberName()
	delete(u.awaited, name)
	member := u.members[name]
	if member == nil {
		return
	}
	u.met[name] = member.Node
	if member.Missing {
		member.Missing = false
		l.rp.c.Logger.Info("a host that was missing is back, and its data is merged", "node", name)
	}
}

// lastTogether returns until when (ms) this node was linked with an earlier process of a peer, or 0.
func (u *restartWait) lastTogether(l *link) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.together[l.memberName()]
}

// Members returns the other nodes that keep files, by name.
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

// ForgetStored ends the wait for members without a link that have a name or are on a host, and returns them.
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

// lacksMembers reports whether a member may have newer files than this node has met.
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

// ExpectsFiles reports whether tombstones are kept for a member that may come back with its files.
func (rp *Repairer) ExpectsFiles() bool {
	return rp.c.Now().Sub(rp.began) < missingTimeout && rp.restartWait.lacksMembers()
}

// stoppedAt is peerCoverage.stopped.
func (rp *Repairer) stoppedAt(region string) uint64 {
	stored, restored := rp.restartWait.files().Coverages[region]
	if !restored || (rp.supervisor.IsFilled(region) && !rp.restartWait.lacksMembers()) {
		return 0
	}
	return max(stored.Newest(), 1)
}

// continuesFiles reports whether a peer's region goes back to the same writes as this node's files. One that
// has begun empty, as after the loss of a disk, says nothing about what the other members have.
func (rp *Repairer) continuesFiles(region string, theirs *converge.Coverage) bool {
	stored := rp.restartWait.files().Coverages[region]
	return len(stored.Writers) == 0 || stored.Common(theirs) != 0
}

// isRunning reports whether a region has been compared with the copy of a peer that has not stopped with this node,
// or has merged the files of the others already.
func (p *peer) isRunning(region string) bool {
	if !p.Member.SyncedWithFullCopy(region) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if state := p.Member.State(); state.Version < coverageVersion {
		return state.Began < p.rp.restartWait.files().End.UnixMilli()
	}
	if theirs := p.coverages.regions[region]; theirs != nil && theirs.lossy {
		return false
	}
	_, restored := p.rp.restartWait.files().Coverages[region]
	return p.coverages.related[region] || !restored
}

// isRunningWhole is isRunning for a peer that lacks no member.
func (p *peer) isRunningWhole(region string) bool {
	theirs := p.knownCoverages()[region]
	return p.isRunning(region) && (theirs == nil || len(theirs.absentMembers) == 0)
}

// isInRestartWait reports whether a peer's region is restored, and does not answer clients yet.
func (p *peer) isInRestartWait(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	theirs := p.coverages.regions[region]
	return theirs != nil && theirs.stopped != 0 && !p.Member.HasCopy(region)
}

// awaitsFiles says which members a region waits for, or returns "". It is called with loads.mu.
func (rp *Repairer) awaitsFiles(region string, now time.Time) string {
	if rp.supervisor.IsOrdered(region) { // the founding of the first view waits for them, and without a limit
		return ""
	}
	u, peers := &rp.restartWait, rp.peers(rp.memberList.Linked())
	running := slices.ContainsFunc(peers, func(p *peer) bool { return p.isRunning(region) })
	_, restored := u.files().Coverages[region]
	reuniting := slices.IndexFunc(peers, func(p *peer) bool { return p.isInRestartWait(region) })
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
	if running && restored {
		u.running[region] = true
		if !whole { // that cluster may know nothing of them
			rp.markMissingLocked(names)
		}
		if len(u.running) == len(u.files().Coverages) { // the peer may have only some of the regions
			clear(u.awaited)
		}
	}
	if len(names) == 0 || running {
		return ""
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

// markMissingLocked marks members as missing. It is called with reunion.mu.
func (rp *Repairer) markMissingLocked(names []string) {
	for _, name := range names {
		if member := rp.restartWait.members[name]; member != nil && !member.Missing {
			member.Missing = true
			rp.c.Logger.Warn("going on without a host that has not started", "node", name, "effect", member.Effect())
		}
	}
}

// Effect says what it means that a member is missing.
func (member *StoredMember) Effect() string {
	since := "its last start"
	if member.Until != 0 {
		since = time.UnixMilli(member.Until).UTC().Format(time.DateTime + " MST")
	}
	return fmt.Sprintf("writes and deletions that %s has received since %s are missing until it is back", textfmt.Host(member.Name), since)
}

// isCompared reports whether a region that is being loaded needs no further round with the peer. A restored one
// needs that of either side: the first may only join two versions of a hash, of which the second removes a field.
func (p *peer) isCompared(region string) bool {
	_, restored := p.rp.restartWait.files().Coverages[region]
	state := p.Member.State()
	needsTheirs := restored && state.Version >= coverageVersion
	return state.Compared[region] > 0 && (state.Through > 0 || !needsTheirs)
}
