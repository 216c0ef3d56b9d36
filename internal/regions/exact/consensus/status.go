// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// problem explains why this member cannot send requests to a leader. It returns "" if it can.
func (m *member) problem() string {
	why, _ := m.diagnose()
	return why
}

// diagnose returns the Problem and the Advice of cache.ExactStatus.
func (m *member) diagnose() (why, advice string) {
	if m.serves() {
		return "", ""
	}
	// Report the most specific cause. Start with problems of this member, and conflicts between
	// groups.
	if m.failure != nil {
		return fmt.Sprintf("%v; this member waits for a copy from another member; if no member works, recover the region", m.failure.err), cache.AdviceRecover
	}
	if m.blocked != "" {
		return m.blocked, cache.AdviceOther
	}
	if p := m.rivalPeer(); p != nil && m.leader == 0 {
		how := "restart this process"
		if m.store != nil {
			how += " without " + m.Disk.Dir
		}
		return fmt.Sprintf("two groups were formed separately, and only that of %s has a leader; %s to join it, "+
			"or recover the region here to replace it", p.name(), how), cache.AdviceRecover
	} else if p != nil {
		return fmt.Sprintf("two groups were formed separately, and %s is in the other; recover the region on the side that you want to keep", p.name()), cache.AdviceRecover
	}
	if m.idClaim != nil {
		why, advice = m.diagnoseClaim()
		return cmp.Or(why, "this member has restarted, and is taking its place in the group"), cmp.Or(advice, cache.AdviceOther)
	}
	// Then check whether a leader exists but cannot be used yet, or a majority is missing.
	if m.isWitness(m.leader) {
		return fmt.Sprintf("the witness %s is the leader, and no member with data has caught up with it; if this persists and %s exited, recover the region", m.nameOf(m.leader), m.missingVoters()), cache.AdviceRecover
	}
	if m.arrival.loader != nil && m.catchingUp() {
		return "this member is receiving a copy of the region", cache.AdviceOther
	}
	if m.leader != 0 && !m.caughtUp() {
		return "this member is catching up with the leader " + m.nameOf(m.leader), cache.AdviceOther
	}
	if p := m.findPeer(func(p *peer) bool { return p.Leader != 0 }); p != nil || m.leader != 0 {
		return "this member has not reached the leader or not caught up with it", cache.AdviceOther
	}
	if p := m.findPeer(func(p *peer) bool { return p.Claiming && m.votes(p.id) }); p != nil && !m.electing() {
		return fmt.Sprintf("%s has restarted and does not vote yet; its own status says why", p.name()), cache.AdviceOther
	}
	if voters := m.conf.GetVoters(); len(voters) > 0 {
		if up, _ := m.reachableVoters(); up <= len(voters)/2 {
			return fmt.Sprintf("%d of %d voters are reachable, %d are needed; missing: %s; %s", up, len(voters), len(voters)/2+1, m.missingVoters(), m.remedy()), cache.AdviceRecover
		}
		return "a leader is being elected", cache.AdviceOther
	}
	// This member knows no voters, so it is waiting to join or to found a group.
	switch p := m.findPeer(func(p *peer) bool { return p.HasData }); {
	case m.catchingUp():
		return "this member is joining a group and waits for its leader", cache.AdviceOther
	case p != nil:
		return fmt.Sprintf("the group of %s has no leader; if most of its voters have exited, recover the region there", p.name()), cache.AdviceRecover
	case m.raft == nil && m.findPeer(func(p *peer) bool { return p.Witness && p.group != 0 }) != nil:
		return "a witness knows of a group whose members with data are unreachable; if their processes have exited, start them or recover the region", cache.AdviceRecover
	}
	if why, advice := m.foundingObstacle(m.candidates()); why != "" {
		return why, advice
	}
	if p := m.findPeer(func(p *peer) bool { return p.Obstacle != "" }); p != nil {
		return fmt.Sprintf("%s cannot form the group: %.500s", p.name(), p.Obstacle), "" // announcements carry no advice
	}
	return "the group is formed when all its processes are linked with each other", cache.AdviceOther
}

func (m *member) nameOf(id uint64) string {
	if name, ok := m.knownName(id); ok {
		return name
	}
	return cache.NodeID(id).String()
}

func (m *member) knownName(id uint64) (string, bool) {
	if p := cmp.Or(m.peer(id), m.peerAt(addrOf(id))); p != nil {
		return p.name(), true
	}
	s, ok := m.memberRecords[id]
	return s.Name, ok
}

// remedy returns advice on how to restore a lost majority.
func (m *member) remedy() string {
	if m.store != nil || (len(m.conf.GetVoters()) == 2 && m.Enter != nil) {
		return "start them, or if they are permanently gone, recover the region"
	}
	return "if their processes have exited, recover the region"
}

func (m *member) missingVoters() string {
	var names []string
	for _, id := range m.conf.GetVoters() {
		if !m.reachable(m.peer(id)) {
			names = append(names, m.nameOf(id))
		}
	}
	slices.Sort(names)
	return cmp.Or(strings.Join(names, ", "), "other members")
}

func (m *member) reachableVoters() (n int, byHost map[string]int) {
	byHost = map[string]int{}
	for _, id := range m.conf.GetVoters() {
		if p := m.peer(id); m.reachable(p) && !p.Claiming {
			byHost[p.Host]++
			n++
		}
	}
	return n, byHost
}

func (m *member) status() cache.ExactStatus {
	st := cache.ExactStatus{Term: m.term, Applied: m.applied, Joining: m.joining(), Pending: m.pendingMembers(), Members: m.memberStatus()}
	st.Problem, st.Advice = m.diagnose()
	if m.group != 0 {
		st.Group = cache.NodeID(m.group).String()
	}
	if m.leader != 0 {
		st.Leader = m.nameOf(m.leader)
	}
	// Work out how many voters and hosts can fail. Assume that the hosts with the most voters fail
	// first.
	up, byHost := m.reachableVoters()
	spare := max(0, up-len(m.conf.GetVoters())/2-1)
	st.SurvivesVoters = spare
	for _, n := range slices.Backward(slices.Sorted(maps.Values(byHost))) {
		if spare -= n; spare >= 0 {
			st.SurvivesHosts++
		}
	}
	// Warn about setups that work but are fragile or inconsistent.
	if st.Problem == "" && st.SurvivesHosts == 0 {
		st.Warnings = append(st.Warnings, "the loss of one host can stop the region; surviving it requires running processes on three hosts, one of which may have Witness=true and no data")
	}
	if n, need := len(m.linked)+1, cmp.Or(m.Founders, minVoters); n > need && (m.Founders != 0 || m.Remember == nil) {
		st.Warnings = append(st.Warnings, fmt.Sprintf("%d of the %d processes would form a second group if they restarted while partitioned from the others; Founders=%d rules that out, as does a state directory without Founders", need, n, n))
	}
	if p := m.findPeer(func(p *peer) bool { return p.HasData && p.group != m.group }); p != nil && st.Problem == "" {
		how := "restart it"
		if p.Durable {
			how += " without its files of the region"
		}
		st.Warnings = append(st.Warnings, p.name()+" has the data of another group, which has no leader; "+how+" to discard that data")
	}
	m.describeDisks(&st)
	if p := m.findPeer(func(p *peer) bool { return p.Founders != m.Founders }); p != nil {
		st.Warnings = append(st.Warnings, fmt.Sprintf("Founders is %d here and %d at %s; the larger value applies", m.Founders, p.Founders, p.name()))
	}
	return st
}

func (m *member) describeDisks(st *cache.ExactStatus) {
	if p := m.findPeer(func(p *peer) bool { return p.Disk != "" }); p != nil {
		st.Warnings = append(st.Warnings, fmt.Sprintf("%s falls behind, as %.500s", p.name(), p.Disk))
	}
	s := m.store
	if s == nil {
		return
	}
	if p := m.findPeer(func(p *peer) bool { return !p.Durable && !p.Witness }); p != nil {
		st.Warnings = append(st.Warnings, p.name()+" does not have Persist=true, so a stop of all members can lose writes or need a recovery")
	}
	snapshot, logs := s.files.Size()
	st.Disk = &cache.ExactDisk{Dir: m.Disk.Dir, Bytes: snapshot + logs, Problem: m.diskProblem(), Damage: s.damage}
	if st.Disk.Problem == "" && s.compactErr != nil {
		st.Disk.Problem = fmt.Sprintf("its log grows, as no snapshot can be written (%v)", s.compactErr)
	}
	if st.Disk.Problem != "" {
		st.Warnings = append(st.Warnings, "this member needs attention: "+st.Disk.Problem)
	}
	if s.damage != "" {
		st.Warnings = append(st.Warnings, s.damage)
	}
}

func (m *member) memberStatus() []cache.ExactMember {
	ids := slices.Concat(m.conf.GetVoters(), m.conf.GetLearners())
	for _, p := range m.peers {
		if m.reachable(p) && !m.inGroup(p.id) {
			ids = append(ids, p.id)
		}
	}
	all := make([]cache.ExactMember, len(ids))
	for i, id := range ids {
		all[i] = cache.ExactMember{Name: m.nameOf(id), Role: "outside", Witness: m.isWitness(id), Reachable: m.reachable(m.peer(id))}
		switch {
		case id == m.leader:
			all[i].Role = "leader"
		case m.votes(id):
			all[i].Role = "voter"
		case m.inGroup(id):
			all[i].Role = "learner"
		}
		if leader := m.peer(m.leader); leader != nil {
			all[i].Lag = leader.Lags[id]
		}
	}
	slices.SortStableFunc(all, func(a, b cache.ExactMember) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
