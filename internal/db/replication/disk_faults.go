// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/view"
)

// A write that needs a sync waits for the disk of every in-sync host, so a bad disk would stop the
// cluster. Each host therefore announces the health of its disk, and the primary compares them:
//
//   - A replica whose disk is clearly worse than the primary's is dropped from the in-sync replicas.
//   - A primary whose disk is clearly worse than a replica's hands over to that replica. Its pending
//     commits then fail with ErrDeposed, as after any other failover.
//   - If the primary's disk has failed and no other disk can take over, writes are refused. The
//     writes that were already running keep waiting.
//
// Equally slow disks change nothing. A wrong judgement costs time, but cannot lose a write.
//
// A disk without work shows no delay, even if it hangs. For example, when all disks stall, the only running
// write may just have reached one of them. An idle host therefore tests its disk while a write waits for
// the disk of another host, and announces the duration of that test as its delay.

// diskHealth is what a host announces about its disk.
type diskHealth struct {
	Failed bool `json:"failed,omitempty"` // the disk cannot store new writes
	// Delay is the longest time that a write has recently waited for the disk, rounded down to
	// diskDelayStep.
	Delay time.Duration `json:"delay,omitempty"`
	// Waits is true while a write has been waiting for the disk for at least diskDelayStep.
	Waits bool `json:"waits,omitempty"`
}

const (
	// diskDelayStep keeps the announced delay of a healthy disk at 0, so that it causes no heartbeats.
	diskDelayStep = 100 * time.Millisecond
	// stalledDiskDelay is the delay at which a disk counts as stalled. It is a little shorter than the
	// default of down-after, so that clients wait no longer for a stalled disk than for a dead host.
	stalledDiskDelay = 400 * time.Millisecond
	// hangingDiskDelay is the delay from which a disk is no better than a failed one. Disks that stall
	// together count as failed a few seconds later, but not at exactly the same moment.
	hangingDiskDelay = 5 * time.Second
	// diskDelayMemory is how long a delay is announced after it has ended.
	diskDelayMemory = 2 * time.Second
)

func (d diskHealth) isBad() bool { return d.Failed || d.Delay >= stalledDiskDelay }

// isOutrunBy reports whether the cluster should rely on another disk instead of this one.
func (d diskHealth) isOutrunBy(other diskHealth) bool {
	return d.isBad() && !other.Failed && ((d.Failed && other.Delay < hangingDiskDelay) || d.Delay >= paceFactor*other.Delay)
}

// Disks watches this host's disk, and decides whether writes are refused for lack of a working disk.
type Disks struct {
	core       *core
	memberList *MemberList
	syncs      *Syncs
	recorder   *recordWriter

	delayedAt time.Time // when a write last waited as long as State.Disk.Delay says
	workedAt  time.Time // when the disk was last seen not to have failed
	isDelayed bool      // a write is waiting, and the disk may be about to count as stalled
	needsTest bool      // a write is waiting for the disk of another in-sync host, but not for this host's
}

func (c *core) diskStatus() DiskStatus {
	if c.host.Disk == nil {
		return DiskStatus{}
	}
	return c.host.Disk()
}

// Changed must be called when DiskStatus.Failing has changed.
func (d *Disks) Changed() { d.core.wake() }

// measure updates State.Disk.
func (d *Disks) measure(now time.Time) {
	status, own := d.core.diskStatus(), &d.core.state.Disk
	own.Failed = status.Failing
	if !own.Failed {
		d.workedAt = now
	}
	// The snapshot at the end of a full sync delays no client, and a pause of this process is not the
	// disk's fault.
	var delay time.Duration
	if d.syncs.owesSync() && !d.core.followed.fullSyncPending {
		delay = min(status.Behind, now.Sub(d.core.resumed)).Truncate(diskDelayStep)
	}
	own.Waits = delay > 0
	d.needsTest = !own.Waits && d.core.View().IsInSync(d.core.config.Node) && d.anotherDiskWaits()
	// The test has begun at least one step later than the write that it stands in for.
	if took := d.recorder.writingFor(); d.needsTest && took >= diskDelayStep {
		delay = min(took+diskDelayStep, now.Sub(d.core.resumed)).Truncate(diskDelayStep)
	}
	if delay >= own.Delay || now.Sub(d.delayedAt) > diskDelayMemory {
		own.Delay, d.delayedAt = delay, now
	}
	d.core.diskStalls = delay >= stalledDiskDelay
	d.isDelayed = (own.Waits || d.needsTest) && !own.isBad()
}

// anotherDiskWaits reports whether a write is waiting for the disk of another in-sync host.
func (d *Disks) anotherDiskWaits() bool {
	return d.memberList.find(func(m *member) bool {
		return m.link != nil && m.state.Disk.Waits && d.core.View().IsInSync(m.process)
	}) != nil
}

// testInterval returns how often this host has to test its disk now.
func (d *Disks) testInterval() time.Duration {
	switch {
	case d.needsTest:
		return diskDelayStep / 2
	// The disk may be unable to store a vote too. A primary that does not know that may step down in favor
	// of this host, which could then not be elected.
	case d.core.state.Disk.Failed:
		return time.Second
	}
	return RehearsalInterval
}

// reconcileRefusal decides on the primary whether writes are refused. Other hosts adopt the
// primary's decision, so that they can refuse a write without forwarding it.
func (d *Disks) reconcileRefusal(now time.Time) {
	own := &d.core.state
	// A working replica normally becomes the primary long before Config.Silence has passed. It cannot
	// if the remaining voters are too few to elect it.
	blocksWrites := d.syncs.gatesWrites() && now.Sub(d.workedAt) > d.core.config.Silence
	own.Unstorable = d.core.leading.Load() && own.Disk.Failed && (blocksWrites || !d.anotherDiskWorks())
	primary := d.memberList.primary
	d.core.unstorable.Store(own.Unstorable || (primary != nil && primary.link != nil && primary.state.Unstorable))
}

// anotherDiskWorks reports whether another in-sync host is linked, and can store writes.
func (d *Disks) anotherDiskWorks() bool {
	v := d.core.View()
	return d.memberList.find(func(m *member) bool {
		return m.link != nil && v.IsInSync(m.process) && !m.received.Ephemeral && !m.state.Disk.Failed
	}) != nil
}

// ErrUnstorable refuses a write because no disk can store it. The write has had no effect.
var ErrUnstorable = fmt.Errorf("%w, because the disks of the in-sync hosts are full or have failed; see lateral status", cache.ErrDiskFault)

// CheckDisks returns ErrUnstorable if writes must be refused. It takes no lock.
func (c *core) CheckDisks() error {
	if c.unstorable.Load() {
		return ErrUnstorable
	}
	return nil
}

// hasBadDisk reports whether writes should continue without a replica because of its disk.
func (l *Lead) hasBadDisk(process cache.NodeID, f *replicaState, now time.Time) bool {
	m := l.memberList.linkedProcess(process)
	if m == nil || !m.state.Syncs {
		return false
	}
	// A large write delays every disk, but the replica's only after the primary's, so the delays cannot be compared
	// until the replica has stopped announcing its own. The limit on its acknowledgements still applies.
	if f.listed && !m.state.Disk.Failed && now.Sub(f.largeWriteAt) < 2*diskDelayMemory {
		return false
	}
	if f.listed && !m.state.Disk.Failed && l.followsSharedStall(now) {
		return false
	}
	// If all disks have failed, an in-sync replica stays, because its disk may be the first to recover.
	return m.state.Disk.isOutrunBy(l.core.state.Disk) || (m.state.Disk.Failed && !f.listed)
}

// sharesStall reports whether the disks of the primary and of all in-sync replicas have been stalling together.
// Such disks never resume at exactly the same moment, so the result stays true for diskDelayMemory.
func (l *Lead) sharesStall() bool {
	own := l.core.state.Disk
	for _, f := range l.replicas {
		if f.listed && (f.member == nil || f.member.state.Disk.Delay < stalledDiskDelay || own.isOutrunBy(f.member.state.Disk)) {
			return false
		}
	}
	return own.Delay >= stalledDiskDelay && l.core.View().HasStandby()
}

// followsSharedStall reports whether some hosts may still announce the delay of a stall that all disks have had,
// while the others have forgotten it. The announced delays cannot be compared in that time.
func (l *Lead) followsSharedStall(now time.Time) bool {
	return now.Sub(l.sharedStallAt) < diskDelayMemory
}

// isInSharedStall reports whether this host's disk stalls together with the primary's, or on the primary with
// those of its replicas. Such a stall must not make the host count as slow: each relapse extends its
// probation, and the host with the longest probation would be demoted afterwards.
func (o *Replicator) isInSharedStall() bool {
	if o.leading.Load() {
		return o.Lead.followsSharedStall(time.Now())
	}
	primary := o.MemberList.primary
	return primary != nil && primary.state.Disk.isBad() && !o.state.Disk.isOutrunBy(primary.state.Disk)
}

// requestDiskHandover makes the primary hand over if its disk holds up writes that a replica can
// store. It changes the input of the view state machine's next step.
func (o *Replicator) requestDiskHandover(in *view.Input) {
	v, own := o.View(), o.state.Disk
	hasRecovered := !own.Failed && !o.diskStalls && o.Lead.followsSharedStall(time.Now())
	if !own.isBad() || hasRecovered || !o.Syncs.gatesWrites() {
		return
	}
	// A host notices an unmount only after a second. A replica that is about to notice its own could not store
	// the next view, and no host would serve reads. Writes still reach the disk meanwhile.
	if o.diskStatus().Unmounted && time.Since(o.Disks.workedAt) < diskDelayMemory {
		return
	}
	for _, h := range v.Hosts {
		f := o.Lead.replicas[h.Process]
		if f == nil || f.member == nil || !own.isOutrunBy(f.member.state.Disk) {
			continue
		}
		// A disk that stalls at the same moment announces that a little later, so require proof.
		if !own.Failed && f.acked <= o.Syncs.safe.index {
			continue
		}
		if in.Failover == (view.Failover{}) && o.Failovers.checkSuccessor(h) == nil {
			in.Failover = view.Failover{From: v.Epoch(), To: h.ID}
		}
		// The pending commits cannot complete here, so it is enough that the replica has their writes.
		in.Drained = in.Drained || (in.Idle && f.acked >= in.Position.Index)
	}
}

// maxRecordWait returns how long a reconcile pass may wait for the hostRecord to be stored.
func (d *Disks) maxRecordWait() time.Duration {
	if disk := d.core.state.Disk; disk.isBad() && !disk.Failed {
		return 0
	}
	return d.core.config.Silence / 8
}

// AwaitSaved is called when this host has stopped writing. It blocks while acknowledged writes are
// in neither this host's files nor on the working disk of another in-sync host, or until ctx is done.
// That can happen only in databases without appendfsync always.
func (d *Disks) AwaitSaved(ctx context.Context) {
	for round := 0; ctx.Err() == nil && d.holdsUnsavedWrites(); round++ {
		if round == 1 {
			d.core.config.Logger.Error("this host does not exit, because no disk has its last writes; free disk space or repair the disk, " +
				"or signal the process again to discard them")
		}
		brief, cancel := context.WithTimeout(ctx, time.Second)
		err := d.core.host.Files.Sync(brief)
		cancel()
		if err != context.DeadlineExceeded {
			return
		}
	}
}

func (d *Disks) holdsUnsavedWrites() bool {
	d.core.mu.Lock()
	defer d.core.mu.Unlock()
	if _, partial := d.core.log.Position(); partial || d.core.host.Files == nil {
		return false
	}
	_, relaxed := d.core.host.Files.Unsynced()
	return relaxed && !d.anotherDiskWorks()
}
