// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"time"

	"lateral/internal/base/invariant"
	"lateral/internal/db/replication/view"
)

// reconcile lets each part act on what has changed, and returns the time until the next review is due.
func (o *Replicator) reconcile() (next time.Duration) {
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	now := time.Now()
	if !o.reconciled.IsZero() && now.Sub(o.reconciled) > o.reconnectGrace() {
		o.resumed = now
	}
	unsettled := o.MemberList.reconcile(now, &then)
	o.Notes.reconcile()
	o.Scripts.reconcile(&then)
	o.Views.reconcileOldHosts(now)
	o.reconcileRole(&then)
	o.reconcilePeerMemory()
	now = time.Now() // the disk may have taken its time
	o.Ticks.reconcile()
	o.Syncs.reconcile()
	if o.followed.complete {
		o.Following.acknowledge(false, &then)
	}
	o.Heartbeats.announce(now, true)
	o.Views.sendVotes()
	o.Lead.advanceLocked(&then)
	o.reconcileSettlement(now)
	o.Calls.reconcile(now, &then)
	o.Calls.reconcileOutcomes(now)
	o.Comparisons.reconcile(now)
	if invariant.Enabled {
		o.checkRole()
	}

	o.reconciled = now
	if o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
	return o.nextReconcile(unsettled)
}

func (o *Replicator) reconcileRole(then *callbacks) {
	if o.IsLight() {
		o.Light.reconcile(then)
		return
	}
	if o.Loading() {
		o.reconcileRelay()
		return
	}
	out := o.stepViews()
	if o.Views.machine.View == nil {
		return
	}
	o.applyStep(out)
	room := o.host.Room()
	o.state.Limit, o.state.Headroom, o.state.TooSmall = room.Bytes, room.Headroom, room.TooSmall
	o.Lead.trimLog()
	if o.Acts() && time.Since(o.Ticks.takenAt) >= o.config.Silence/4 { // there is no heartbeat
		o.Ticks.renew(time.Now())
	}
}

func (o *Replicator) nextReconcile(unsettled bool) time.Duration {
	electing := !o.MemberList.noPrimarySince.IsZero() && o.MemberList.hasElectedPrimary()
	switch {
	case unsettled, electing, o.MemberList.primaryName() != "" && len(o.Calls.waiting)+len(o.Calls.orphans) > 0:
		return reconcileSoon
	case o.MemberList.hasPeers.Load(), len(o.Lead.commits) > 0, !o.Acts(), view.Time(o.Reads.lease.Load()) != view.Never:
		return o.config.Silence / beatsPerSilence / 2
	}
	o.reconciled = time.Time{}
	return o.config.Silence / 2
}

// stepViews applies the rules until their record is stored. It releases core.mu meanwhile.
func (o *Replicator) stepViews() view.Output {
	v := &o.Views
	for {
		epoch := v.machine.View.Epoch()
		in := o.input()
		out := v.machine.Step(v.now(), in)
		if v.machine.View.Epoch() != epoch {
			v.takeover = false
		}
		if out.Campaign {
			v.campaign(out.After, out.Proposal)
		}
		r := v.record()
		startsEmpty := out.Leads && in.Partial
		unchanged := r == v.recorder.latest
		o.Syncs.reconcileSoleCopy(out.SoleCopy && !o.Lead.prefersSpeed(), unchanged && !in.Unsaved)
		if unchanged && !startsEmpty {
			return out
		}
		if o.leading.Load() { // the step relies on it, and a follower may unsubscribe meanwhile
			for _, process := range out.Awaited {
				o.Lead.replicaOf(process).listed = true
			}
		}
		o.mu.Unlock()
		v.recorder.store(r, o.config.Silence/8)
		if startsEmpty {
			o.config.Logger.Error("all hosts with the data have ended before this one had its copy; the databases start empty")
			o.Following.clearData()
			o.log.Reset(view.Position{}, false)
			o.tasks.Go(func() { o.host.Copy.Filled(o.runCtx) })
		}
		o.mu.Lock()
	}
}

func (o *Replicator) input() view.Input {
	v := &o.Views
	in := view.Input{Damaged: v.damaged, Stopping: v.stopping, Remove: v.removals, Takeover: v.takeover}
	in.Failover = o.Failovers.due()
	in.Moved, in.Vacated = v.reconcileAddresses()
	in.Behind = o.filesLag()
	in.Lossy = o.MemberList.lossyLinks(time.Now())
	if in.Behind && !o.Syncs.lagging { // only a write shows whether this disk still stores a vote
		v.recorder.repeat()
	}
	o.Syncs.lagging = in.Behind
	in.Unsaved = !v.recorder.isSaved()
	if v.hasBallot() {
		in.Ballot = v.ballot.State().Progress()
	}
	in.Preferred = o.queue.handlers[RESP].Load() != nil && o.Comparisons.outvoted == ""
	in.Idle = o.Following.isIdle() && !v.out.Follows
	in.Position, in.Partial = o.log.Position() // after Idle, so that it is final then
	if o.leading.Load() {
		in.InSync, in.Late = o.Lead.reconcileReplicas(time.Now())
		in.Drained = len(o.Lead.commits) == 0 && o.log.Committed() >= in.Position.Index && in.Idle
	}
	o.Grants.addLightHostInput(&in)
	if !o.HasViews() {
		v.addBootstrapInput(&in)
	}
	return in
}

// applyStep puts the result of a step in force.
func (o *Replicator) applyStep(out view.Output) {
	v := &o.Views
	next, wasIdle := v.machine.View, !o.Acts() && !v.out.Follows
	if next != o.View() {
		o.adopt(next)
	}
	if out.Apart && !v.out.Apart {
		o.config.Logger.Error(apartText)
	}
	o.self, v.out = v.machine.Host, out
	o.Stalls.diskOrLinksFail = out.Unsteady || o.Syncs.lagging
	if out.Leads && !o.leading.Load() {
		o.Lead.begin()
	}
	if !out.Leads && o.leading.Load() {
		o.Lead.end()
	}
	if out.Leads {
		o.Lead.setAwaitedReplicas(out.Awaited)
		o.Grants.applyStep(out)
	}
	if out.Leads && o.host.Leads != nil {
		o.host.Leads(len(next.Hosts) > 1)
	}
	if !out.Writes {
		o.Lead.endTerm()
	} else if !o.Acts() {
		o.Lead.beginTerm()
	}
	o.Calls.choosePrimary()
	o.Following.reconcile()

	position, _ := o.log.Position()
	if !next.Contains(position) {
		out.Lease = 0
	}
	o.Reads.renew(out, o.MemberList.mayRelay() && !out.Apart)
	if !wasIdle && !out.Writes && !out.Follows {
		o.wake()
	}
}

// adopt makes a view the one in force.
func (o *Replicator) adopt(next *view.View) {
	was := o.View()
	if was == nil {
		o.state.InView = true
		o.config.ViewsBegin()
	}
	if was.Epoch() != next.Epoch() {
		o.Lead.end()
		o.Following.unsubscribe()
		o.log.Rename(was)
	}
	o.view.Store(next)
	o.removed.Store(next.HasRemoved(o.self))
	for _, m := range o.MemberList.members {
		o.passRole(m)
		if m.link != nil && next.HasRemoved(m.host) && !was.HasRemoved(m.host) {
			o.queue.push(executorJob{abandon: m.link})
		}
	}
	o.Views.logView(was, next)
}

// checkRole verifies what holds after every review, whatever other members send. Checking builds call it under core.mu.
func (o *Replicator) checkRole() {
	invariant.Check(o.Acts() == o.state.Acting, "the announced role differs from the term")
	invariant.Check(!o.Acts() || o.HasViews(), "a host acts without a view")
	invariant.Check(o.writers.Load() >= 0, "a term was left more often than it was entered")
}
