// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"slices"
	"time"

	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/replication/view"
)

// This file connects the view state machine with the arbiter, which is the SQL witness in the product.

// SetArbiter sets the store that decides between two hosts, or turns the arbiter off if store is nil. store must be
// comparable. SetArbiter must be called after Replicator.Open, and for a stored setting before Replicator.Start.
func (v *Views) SetArbiter(store arbiter.Store) {
	v.core.update(func() { v.arbiterStore = store })
}

// arbiterInput returns the arbiter's part of the input for a step, and updates the report in this host's heartbeats.
func (v *Views) arbiterInput() view.ArbiterInput {
	in := view.ArbiterInput{Enabled: v.arbiterStore != nil}
	if v.arbiter == nil {
		return in
	}
	was, state := v.arbiterState, v.arbiter.State()
	v.arbiterState, v.core.state.Arbiter, in.Token = state, state.Report, state.Token
	v.core.state.ArbiterIsLocal = state.Local
	if state.Outcome == arbiter.Won {
		in.Won = state.Claimed
	}
	v.logArbiter(was, state)
	return in
}

func (v *Views) logArbiter(was, state arbiter.State) {
	log := v.core.config.Logger
	switch {
	case state.Problem != "" && was.Problem == "":
		log.Warn("the SQL witness is unavailable", "error", state.Problem)
	case state.Problem == "" && was.Problem != "" && state.Server != 0:
		log.Info("the SQL witness is available again")
	}
	switch {
	case state.Claimed == was.Claimed:
	case state.Outcome == arbiter.Won:
		log.Info("the SQL witness has chosen this host")
	case state.Outcome == arbiter.Lost:
		log.Warn("the SQL witness has chosen the other host")
	default:
		log.Warn("the SQL witness cannot choose a host, because its server has changed or has lost writes")
	}
}

// reconcileArbiter passes the result of a step to the arbiter's client. Only the two permanent hosts use the store.
func (v *Views) reconcileArbiter(claim string) {
	store, inForce := v.arbiterStore, v.core.View()
	if store == nil && v.arbiter == nil {
		return
	}
	if v.arbiter == nil {
		client := arbiter.NewClient(v.core.wake)
		v.arbiter = client
		v.core.tasks.Go(func() { client.Run(v.core.runCtx) })
	}
	r := arbiter.Request{Host: uint64(v.core.self), Process: uint64(v.core.config.Node), Claim: cmp.Or(claim, v.claimAfterTakeover())}
	// A takeover has removed the other host, so the view does not suit the arbiter while that claim is due.
	if own := inForce.Host(v.core.self); own.ID == 0 || own.Ephemeral || !(inForce.SuitsArbiter() || v.takeoverClaim.isDue) {
		store = nil
	}
	for _, h := range inForce.Hosts {
		if h.ID != v.core.self && !h.Ephemeral {
			r.PeerHost = uint64(h.ID)
			r.Peer = v.arbiterHost(h).Report
		}
	}
	v.arbiter.Update(store, r)

	own := v.arbiterState.Report
	bothHaveChecked := own.HasChecked() && r.Peer.HasChecked() && own.Problem == "" && r.Peer.Problem == ""
	switch {
	case !bothHaveChecked, own.Token == r.Peer.Token:
		v.tokensDifferSince = time.Time{}
	case v.tokensDifferSince.IsZero():
		v.tokensDifferSince = time.Now()
	}
}

// maxTokenDifference is how long the tokens of two hosts that reach the same store can differ, with a wide margin.
const maxTokenDifference = 3 * arbiter.CheckInterval

// arbiterHost returns what a host has last announced about its access to the arbiter.
func (v *Views) arbiterHost(h view.Host) ArbiterHost {
	state := &v.core.state
	if h.ID != v.core.self {
		m := v.memberList.find(func(m *member) bool { return m.participates() && m.host == h.ID })
		if m == nil {
			return ArbiterHost{Name: h.Name}
		}
		state = &m.state
	}
	host := ArbiterHost{Name: h.Name, Self: h.ID == v.core.self, Linked: true, InSync: h.Current, Report: state.Arbiter}
	host.Local = state.ArbiterIsLocal
	return host
}

// An ArbiterStatus describes the arbiter as this host sees it.
type ArbiterStatus struct {
	Enabled bool
	// Used means that the cluster has exactly two permanent hosts, and both hold data. Otherwise the remaining fields
	// are zero.
	Used bool
	// Ready means that either host would continue if the other host failed now: both are in sync, and the last check
	// of each has found the view's token.
	Ready bool
	Hosts []ArbiterHost // the two hosts, sorted by name
	// Disagrees means that the two hosts reach different servers, or keep finding different tokens.
	Disagrees bool

	// Claiming means that this host cannot continue without the other host unless it wins the token. Outcome is the
	// answer so far.
	Claiming bool
	Outcome  arbiter.Outcome
	// LacksToken means that this host has lost both its lease and the other host, and has no token that it may claim.
	LacksToken bool
}

// An ArbiterHost is one host's access to the arbiter. Its Report is zero unless the host is linked. A linked host has
// an empty Report too before its first check has ended, or if its release does not know the arbiter.
type ArbiterHost struct {
	Name         string
	Self, Linked bool
	InSync       bool
	arbiter.Report
}

// ArbiterStatus returns the status of the arbiter.
func (v *Views) ArbiterStatus() ArbiterStatus {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	inForce := v.core.View()
	if v.arbiterStore == nil || !inForce.SuitsArbiter() {
		return ArbiterStatus{Enabled: v.arbiterStore != nil}
	}
	st := ArbiterStatus{Enabled: true, Used: true, Ready: inForce.IsArbitrated()}
	st.Claiming, st.Outcome = v.out.Claim != "", v.arbiterState.OutcomeOf(v.out.Claim)
	for _, h := range inForce.Hosts {
		if h.Ephemeral {
			continue
		}
		access := v.arbiterHost(h)
		st.Hosts = append(st.Hosts, access)
		st.Ready = st.Ready && access.Token == inForce.Arbiter && access.Problem == ""
		if h.ID == v.core.self {
			st.Ready = st.Ready && v.machine.MayClaim()
		}
	}
	isGone := func(h ArbiterHost) bool { return !h.Linked }
	isSelf := func(h ArbiterHost) bool { return h.Self }
	st.LacksToken = slices.ContainsFunc(st.Hosts, isSelf) && slices.ContainsFunc(st.Hosts, isGone) && !v.reads.HasLease() && !v.machine.MayClaim()
	slices.SortStableFunc(st.Hosts, func(a, b ArbiterHost) int { return cmp.Compare(a.Name, b.Name) })
	tokensDiffer := !v.tokensDifferSince.IsZero() && time.Since(v.tokensDifferSince) > maxTokenDifference
	st.Disagrees = tokensDiffer || st.Hosts[0].ReachesOtherServer(st.Hosts[1].Report)
	return st
}

// A takeoverClaim is the claim that follows an operator's takeover. The other host may still be running behind a
// partition, and must not win the token once this host can reach the store.
type takeoverClaim struct {
	isDue bool
	token string // "" until this host has found a token
}

// noteTakeover is called when a new epoch has begun, before its view is adopted.
func (v *Views) noteTakeover() {
	v.takeoverClaim = takeoverClaim{isDue: v.machine.TookOver() && v.core.View().SuitsArbiter()}
}

// claimAfterTakeover returns the token to claim after an operator's takeover, or "". The claim ends when the store
// has answered it, or when a second host votes, because the hosts then need the token for their own view.
func (v *Views) claimAfterTakeover() string {
	c := &v.takeoverClaim
	answered := c.token != "" && v.arbiterState.Claimed == c.token
	if c.isDue = c.isDue && !answered && len(v.core.View().Voters()) == 1; !c.isDue {
		return ""
	}
	c.token = cmp.Or(c.token, v.arbiterState.Token)
	return c.token
}

// arbiterWaitText explains why the arbiter has not let this host continue without the other host. It returns "" if
// the arbiter plays no part, or if the host expects an answer.
func (v *Views) arbiterWaitText() string {
	switch outcome := v.arbiterState.OutcomeOf(v.out.Claim); {
	case outcome == arbiter.Lost:
		return ", which the SQL witness has chosen to continue"
	case outcome == arbiter.Void:
		return ", which may have continued without this host; the SQL witness cannot tell, because its server has changed or has lost writes"
	case v.out.Claim != "" && v.arbiterState.Problem != "":
		return " or for the SQL witness"
	case v.arbiterStore == nil, !v.core.View().SuitsArbiter(), v.out.LacksWrites, v.out.Refused:
	case !v.core.View().IsInSync(v.core.config.Node):
		return ", which may have continued without this host; the SQL witness cannot choose a host that has restarted or is outdated"
	case !v.core.View().IsArbitrated():
		return ", which may have continued without this host; the SQL witness cannot choose, because it was not ready when the hosts lost contact"
	}
	return ""
}
