// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"time"

	"lateral/internal/base/invariant"
	"lateral/internal/db/replication/view"
)

// reconcile runs one reconcile pass, in which each component acts on what has changed. It returns
// the time until the next pass is due.
func (o *Replicator) reconcile() (next time.Duration) {
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	now := time.Now()
	// A long gap between passes means that this process was paused. The silence of the other hosts
	// during that time says nothing about them.
	if !o.reconciled.IsZero() && now.Sub(o.reconciled) > o.reconnectGrace() {
		o.resumed = now
	}
	unsettled := o.MemberList.reconcile(now, &then)
	o.Notes.reconcile()
	o.Scripts.reconcile(&then)
	o.Disks.measure(now)
	// Decide this host's role first. The heartbeats and votes below announce the result.
	o.reconcileRole(&then)
	o.Views.publishDownAfter()
	o.reconcilePeerMemory()
	o.Stalls.reconcile()
	// Read the clock again, because storing the record may have taken a while.
	now = time.Now()
	o.Ticks.reconcile()
	o.Syncs.reconcile()
	o.Disks.reconcileRefusal(now)
	if o.followed.complete {
		o.Following.acknowledge(false, &then)
	}
	o.Heartbeats.announce(now, true)
	o.Views.sendVotes()
	// Complete or time out the commits, reads and calls that are waiting.
	o.Lead.advanceLocked(&then)
	o.reconcileSettlement(now)
	o.Executor.reconcileRollCalls(o.Views.DownAfter())
	o.Calls.reconcile(now, &then)
	o.Calls.reconcileOutcomes(now)
	o.Comparisons.reconcile(now)
	if invariant.Enabled {
		o.checkRole()
	}

	o.reconciled = now
	o.role.note(roleState{o.View(), o.IsActivePrimary(), o.Reads.HasLease(), now.Unix()})
	if o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
	return o.nextReconcile(unsettled)
}

// reconcileRole steps the view state machine, and applies the result. Light hosts and loading hosts
// only look for a primary.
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
	o.Views.reconcileSuspicions(time.Now())
	o.applyStep(out)
	o.logLongWait()
	o.Views.reconcileArbiter(out.Claim)
	room := o.host.Room()
	o.state.Limit, o.state.Headroom, o.state.TooSmall = room.Bytes, room.Headroom, room.TooSmall
	o.Lead.trimLog()
	// Advance the time by which keys expire. That normally happens when heartbeats are sent, but a
	// primary without peers sends none.
	if o.IsActivePrimary() && time.Since(o.Ticks.takenAt) >= o.config.Silence/4 {
		o.Ticks.renew(time.Now())
	}
}

// nextReconcile returns the time until the next pass: short while something is pending, at most a
// heartbeat interval normally, and long on a primary without peers.
func (o *Replicator) nextReconcile(unsettled bool) time.Duration {
	electing := !o.MemberList.noPrimarySince.IsZero() && o.MemberList.hasElectedPrimary()
	switch {
	case unsettled, electing, o.Disks.isDelayed, o.Views.expectsSuspicion(), o.MemberList.primaryName() != "" && len(o.Calls.waiting)+len(o.Calls.orphans) > 0:
		return reconcileSoon
	case o.MemberList.hasPeers.Load(), len(o.Lead.commits) > 0, !o.IsActivePrimary(), view.Time(o.Reads.lease.Load()) != view.Never:
		return min(o.config.Silence/beatsPerSilence/2, time.Until(o.Heartbeats.nextDue))
	}
	o.reconciled = time.Time{}
	return o.config.Silence / 2
}

// stepViews steps the view state machine, and stores its record, until a step leaves the record
// unchanged. It returns the output of that step. It releases core.mu while it waits for the disk.
func (o *Replicator) stepViews() view.Output {
	v := &o.Views
	for {
		epoch := v.machine.View.Epoch()
		// A heartbeat or a ballot may have brought a new primary since the last step, which ends a waiting takeover.
		v.takeover = v.takeover && epoch == v.takeoverEpoch
		in := o.input()
		now := v.now()
		v.machine.SetDownAfter(v.neededDownAfter())
		v.reportSignsOfLife(now)
		out := v.machine.Step(now, in)
		if v.machine.View.Epoch() != epoch {
			v.noteTakeover()
			v.takeover, v.takeovers = false, v.takeovers+int(bit(v.machine.TookOver()))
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
		// The step assumes that writes wait for these replicas. Mark them before unlocking, because
		// a replica may unsubscribe meanwhile.
		if o.leading.Load() {
			for _, process := range out.Awaited {
				o.Lead.replicaOf(process).listed = true
			}
		}
		maxWait := o.Disks.maxRecordWait()
		o.mu.Unlock()
		v.recorder.store(r, maxWait)
		if startsEmpty {
			// This host was made primary in the middle of a full sync, and partial data cannot be
			// used.
			o.config.Logger.Error("all hosts with the data stopped before this host had finished its full sync; the databases start empty")
			o.Following.clearData()
			o.log.Reset(view.Position{}, false)
			o.tasks.Go(func() { o.host.Copy.Filled(o.runCtx) })
		}
		o.mu.Lock()
	}
}

// input collects this host's state for a step of the view state machine.
func (o *Replicator) input() view.Input {
	v := &o.Views
	in := view.Input{Damaged: o.IsDamaged(), Stopping: v.stopping, Remove: v.removals, Takeover: v.takeover}
	in.Failover, in.Arbiter = o.Failovers.due(), v.arbiterInput()
	in.Moved = v.mayBeClone()
	in.FinalWrites, in.KnowsFinalWrites = v.finalWrites, v.knowsFinalWrites
	in.Behind = o.diskStatus().Lagging
	in.Lossy = o.MemberList.lossyLinks(time.Now())
	// The data files have just begun to lag, so the disk may have failed. Rewrite the view record
	// to find out whether this host can still store a vote.
	if in.Behind && !o.Syncs.lagging {
		v.recorder.repeat()
	}
	o.Syncs.lagging = in.Behind
	in.Unsaved = !v.recorder.isSaved()
	o.state.FailsRehearsal = !in.Unsaved && v.recorder.problem.Load() != nil
	if v.hasBallot() {
		in.Ballot = v.ballot.State().Progress()
	}
	in.Preferred = o.queue.handlers[RESP].Load() != nil && o.Comparisons.outvoted == ""
	in.Idle = o.Following.isIdle() && !v.out.Follows
	// Read the position after computing Idle. If Idle is true, nothing can append to the log any
	// more, so the position is final.
	in.Position, in.Partial = o.log.Position()
	if o.leading.Load() {
		in.InSync, in.Late = o.Lead.reconcileReplicas(time.Now())
		in.Drained = len(o.Lead.commits) == 0 && o.log.Committed() >= in.Position.Index && in.Idle
		in.SharedStall = o.Lead.sharesStall()
		if in.SharedStall {
			o.Lead.sharedStallAt = time.Now()
		}
		o.requestDiskHandover(&in)
	}
	o.Grants.addLightHostInput(&in)
	if !o.HasView() {
		v.addBootstrapInput(&in)
	}
	return in
}

// applyStep makes this host take the role that a step of the view state machine has assigned to it.
func (o *Replicator) applyStep(out view.Output) {
	v := &o.Views
	next, wasIdle := v.machine.View, !o.IsActivePrimary() && !v.out.Follows
	if next != o.View() {
		o.adopt(next)
	}
	if out.Apart && !v.out.Apart {
		o.config.Logger.Error(apartText)
	}
	o.self, v.out = v.machine.Host, out
	o.Stalls.diskOrLinksFail = out.Unsteady || (o.Syncs.lagging && !o.isInSharedStall())
	// Start or stop being the primary.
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
	// A primary can pause writes while it keeps the role, for example during a handover.
	if !out.Writes {
		o.Lead.endTerm()
	} else if !o.IsActivePrimary() {
		o.Lead.beginTerm()
	}
	o.Calls.choosePrimary()
	o.Following.reconcile()

	// A lease is of no use unless the local data is a prefix of the primary's log.
	position, _ := o.log.Position()
	if !next.Contains(position) {
		out.Lease = 0
	}
	o.Reads.renew(out, o.MemberList.mayRelay() && !out.Apart)
	// This host has just stopped writing or following. Step again at once, so that the state
	// machine learns that it is idle.
	if !wasIdle && !out.Writes && !out.Follows {
		o.wake()
	}
}

// adopt makes next the current view. If the epoch changes, this host stops leading or following the
// old one.
func (o *Replicator) adopt(next *view.View) {
	was := o.View()
	if was == nil {
		o.state.InView = true
		o.config.ViewsBegin()
	}
	if was.Epoch() != next.Epoch() {
		o.Lead.end()
		o.Following.unsubscribe()
		o.log.UseEarliestEpoch(was)
	}
	o.view.Store(next)
	o.removed.Store(o.Views.machine.IsExcluded())
	if o.Views.machine.Diverged {
		o.config.Logger.Error(divergedText)
	}
	for _, m := range o.MemberList.members {
		o.passRole(m)
		if m.link != nil && next.HasRemoved(m.host) && !was.HasRemoved(m.host) {
			o.queue.push(executorJob{abandon: m.link})
		}
	}
	o.Views.logView(was, next)
}

// checkRole verifies the invariants that hold after every reconcile pass, whatever other hosts
// send. Builds with invariant checks call it under core.mu.
func (o *Replicator) checkRole() {
	invariant.Check(o.IsActivePrimary() == o.state.Acting, "the announced role differs from the term")
	invariant.Check(!o.IsActivePrimary() || o.HasView(), "a host acts without a view")
	invariant.Check(o.writers.Load() >= 0, "a term was left more often than it was entered")
}
