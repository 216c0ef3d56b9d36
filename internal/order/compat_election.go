// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"time"
)

// The election of c582e3b, which runs until the first view. A member without a primary follows one that claims the
// role, or claims it if it is the best candidate in sight. A claimant acts when every linked member follows it, and has
// the logs of the earlier primaries. There is no quorum: members without a link each go on, and are merged by key.

// elect takes the next step of this member in the election.
func (o *Order) elect(now time.Time) {
	o.state.Wants = o.wanting > 0
	if o.state.Claim != 0 {
		o.reviewClaim(now)
	}
	if o.state.Claim != 0 {
		return
	}
	o.follow()
	able := o.state.Fitness.serves()
	if o.primary != nil || !able {
		o.deferring = time.Time{}
		return
	}
	o.deferring = cmp.Or(o.deferring, now)
	// The better candidate may be silent, or see other members and defer in turn.
	overdue := now.Sub(o.deferring) >= o.grace()
	if overdue || o.isBestCandidate() {
		o.state.Epoch++
		o.state.Claim, o.claimed = o.state.Epoch, now
		o.deferring = time.Time{}
		o.reviewClaim(now)
	}
}

func (o *Order) hasClaimant() bool { return o.state.Claim != 0 || o.best((*member).claims) != nil }

// best returns the member of the highest rank among some, or nil.
func (o *Order) best(among func(*member) bool) (best *member) {
	for _, m := range o.members {
		if among(m) && (best == nil || m.candidate().outranks(best.candidate())) {
			best = m
		}
	}
	return best
}

func (o *Order) reviewClaim(now time.Time) {
	o.state.Followers = 0
	for _, m := range o.members {
		if m.votes() && m.state.Follows == o.config.ID() {
			o.state.Followers++
		}
	}
	rival, heir := o.best((*member).claims), o.best(o.isHeir)
	switch {
	case o.state.Fitness == Unloaded:
		o.resign(nil)
	case rival != nil && rival.candidate().outranks(o.candidate()):
		o.resign(nil)
	case rival != nil: // it resigns
	case heir != nil && (o.wanting == 0 || o.state.Fitness == Behind):
		o.resign(heir)
	case !o.state.Acting && o.mayAct(now):
		o.beginTerm()
	}
}

// isHeir reports whether a member is to have the role in place of this one.
func (o *Order) isHeir(m *member) bool {
	if !m.votes() || !m.state.Fitness.serves() {
		return false
	}
	if o.state.Fitness == Behind {
		return true
	}
	if m.state.Fitness <= o.state.Fitness && !(m.state.Wants && o.state.Served) {
		return false
	}
	return m.state.Follows == o.config.ID() && m.peer.Progress().Awaited
}

// resign gives up the claim, once the writes under way have ended.
func (o *Order) resign(heir *member) {
	o.endTerm()
	if o.writers.Load() > 0 {
		return // the last Leave causes a review
	}
	s := &o.state
	s.Resigned, s.Heir = s.Epoch, 0
	if heir != nil {
		s.Heir = heir.id
	}
	if s.Served {
		s.Wrote = o.config.Logged()
		o.config.Flush()
	}
	s.Claim, s.Served, s.Followers = 0, false, 0
}

// mayAct reports whether a claimant without a rival may begin a term.
func (o *Order) mayAct(now time.Time) bool {
	if !o.hasEarlierLogs() {
		return false
	}
	if o.state.Served { // a rival has interrupted it
		return true
	}
	for _, m := range o.members {
		if m.votes() && !o.isLevel(m) && now.Sub(o.claimed) < o.patience(m) {
			return false
		}
		if m.ordered && m.link == nil && !m.gone { // it may come back with more of a lost primary's log
			return false
		}
	}
	return !o.lacksChanges()
}

// hasEarlierLogs reports whether every other primary has resigned with all its changes here, or has
// been given up.
func (o *Order) hasEarlierLogs() bool {
	for _, m := range o.members {
		if m.link == nil && m.led && !m.gone {
			return false
		}
		if !m.votes() || m.claims() {
			continue
		}
		progress := m.peer.Progress()
		have := progress.Intact
		if o.state.Served { // the comparison after a long partition must not stop the writes
			have = progress.Received
		}
		if have < m.state.Wrote {
			return false
		}
	}
	return true
}

// isLevel reports whether a member follows this claimant, and has what it needs to answer reads.
func (o *Order) isLevel(m *member) bool {
	if m.state.Follows != o.config.ID() {
		return false
	}
	if !m.state.Fitness.serves() {
		return true
	}
	for _, own := range o.state.Lost {
		theirs, known := m.state.position(own.Primary)
		if known && theirs.lacks(own) {
			return false
		}
	}
	return m.state.Consents == o.state.Claim
}

// patience is for how long a claimant waits for a member. One that stays with another primary has a
// link that this member lacks, and the two then go on apart.
func (o *Order) patience(m *member) time.Duration {
	if m.state.Follows == 0 || m.state.Follows == o.config.ID() || m.state.Misses {
		return o.config.LinkTimeout
	}
	other := o.members[m.state.Follows]
	switch {
	case other == nil: // a newcomer: its link with the primary may be about to come up
		return o.config.Silence
	case other.link != nil, other.peer.Ended():
		return o.config.LinkTimeout
	}
	return 2 * o.config.Silence / beatsPerSilence // by then it has announced Misses, if it does
}

// isOverdue reports whether two heartbeats of a claimant are missing.
func (o *Order) isOverdue(m *member) bool {
	return m.link == nil || m.link.Silence() >= 2*o.config.Silence/beatsPerSilence
}

// follow chooses the primary of a member that is no claimant. It stays with one for as long as that is
// possible.
func (o *Order) follow() {
	s := &o.state
	if p := o.primary; p == nil || p.gone || (p.link != nil && !p.claims()) {
		o.primary = o.best((*member).claims)
		s.Follows, s.Consents = 0, 0
	}
	s.Misses = o.primary != nil && o.isOverdue(o.primary)
	if o.primary == nil {
		return
	}
	s.Follows = o.primary.id
	if s.Consents != o.primary.state.Claim && o.hasEarlierLogs() {
		s.Consents = o.primary.state.Claim
	}
}

// isBestCandidate reports whether this member is to claim a role that no linked member claims.
func (o *Order) isBestCandidate() bool {
	heir := o.state.Heir
	if o.state.Resigned != o.state.Epoch {
		heir = 0
	}
	for _, m := range o.members {
		if m.votes() && m.state.Resigned == o.state.Epoch {
			heir = max(heir, m.state.Heir) // primaries that were apart may each name one
		}
	}
	if heir == o.config.ID() {
		return true
	}
	isFree := func(m *member) bool {
		attached := m.state.Follows != 0 && m.state.Follows != o.config.ID()
		return m.votes() && m.state.Fitness.serves() && !attached
	}
	if m := o.members[heir]; m != nil && m.votes() && m.state.Fitness.serves() {
		return false
	}
	other := o.best(isFree)
	return other == nil || o.candidate().outranks(other.candidate())
}

// lastPrimary is the primary that acted last, for the log.
type lastPrimary struct {
	name   string
	since  time.Time
	lineAt time.Time
}

// logEvery keeps nodes that take the role from each other all the time from flooding the log.
const logEvery = time.Second

// reviewVacancy notes since when no primary acts. Once one does, the earlier ones do not matter.
func (o *Order) reviewVacancy(now time.Time) {
	name := o.primaryName()
	if name == "" {
		if o.vacant.IsZero() {
			o.vacant = now
		}
		return
	}
	if !o.vacant.IsZero() && name != o.logged.name && now.Sub(o.logged.lineAt) >= logEvery {
		o.config.Logger.Info("primary of the ordered regions", "node", name)
		o.logged.name, o.logged.lineAt = name, now
	}
	if !o.vacant.IsZero() {
		o.logged.since = now
	}
	o.vacant = time.Time{}
	o.settle()
}
