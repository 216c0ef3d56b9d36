// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/view"
)

// A testPrimary is a primary without goroutines. The test acts as its replicas.
type testPrimary struct{ *Replicator }

func newTestPrimary(inSync ...cache.NodeID) testPrimary {
	p := testPrimary{newHost(nil, nil)}
	for _, process := range inSync {
		p.subscribe(process)
	}
	p.Lead.setAwaitedReplicas(inSync)
	return p
}

func (p testPrimary) subscribe(process cache.NodeID) *replicaState {
	p.Linked(fakePeer{process}, new(fakeLink), new(State))
	f := p.Lead.replicaOf(process)
	f.member, f.subscription = p.MemberList.members[process], 1
	f.feed, _ = p.log.Resume(1, view.Position{})
	return f
}

// change logs a change of the key k, without writing it to the files.
func (p testPrimary) change() {
	p.Executor.Append(&cache.Change{Op: cache.Remove, Region: "R", Element: cache.Element{Key: "k", Stamp: cache.StampAt(1, 1)}}, "")
}

// write changes the key k, and returns the reply for the client.
func (p testPrimary) write() *heldReply {
	reply := new(heldReply)
	p.change()
	p.term.Load().Commit(reply.deliver)
	p.Lead.flushLog()
	return reply
}

func (p testPrimary) acknowledge(from cache.NodeID, index uint64) {
	p.Receive(from, string(append(binary.AppendUvarint([]byte{ackMessage, 1}, index), 1)))
}

// A heldReply records whether a client would have got its reply.
type heldReply struct {
	delivered bool
	err       error
}

func (r *heldReply) deliver(err error) { r.delivered, r.err = true, err }

func (r *heldReply) expect(t *testing.T, when string, want bool) {
	t.Helper()
	if r.delivered != want || r.err != nil {
		t.Errorf("%s: reply delivered = %v, error = %v; want %v, nil", when, r.delivered, r.err, want)
	}
}

func TestCommitWaitsForEveryInSyncReplica(t *testing.T) {
	p := newTestPrimary(2, 3)
	reply := p.write()
	p.acknowledge(2, p.log.Index())
	reply.expect(t, "after one of two acknowledgements", false)
	p.acknowledge(3, p.log.Index())
	reply.expect(t, "after both acknowledgements", true)
}

// A replica becomes in sync in two steps, so that no write falls between them: first new writes wait
// for it, and then it catches up with the earlier writes.
func TestJoiningReplicaMissesNoWrite(t *testing.T) {
	p := newTestPrimary()
	p.subscribe(2)
	p.Lead.reconcileReplicas(time.Now())
	p.write().expect(t, "before the replica has responded", true)
	earlierWrites := p.log.Index()

	p.acknowledge(2, 0)
	p.write().expect(t, "while the replica is joining", false)
	if inSync, _ := p.Lead.reconcileReplicas(time.Now()); len(inSync) > 0 {
		t.Errorf("in-sync replicas before the earlier write has arrived = %v, want none", inSync)
	}
	p.acknowledge(2, earlierWrites)
	if inSync, _ := p.Lead.reconcileReplicas(time.Now()); !slices.Contains(inSync, 2) {
		t.Errorf("in-sync replicas after the earlier write has arrived = %v, want replica 2", inSync)
	}
}

// The primary writes a change to its files before acknowledging or replicating it, so that the change survives
// kill -9.
func TestWriteReachesTheFilesBeforeItLeavesThePrimary(t *testing.T) {
	p := newTestPrimary()
	f, reply := p.subscribe(2), new(heldReply)
	p.change()
	p.term.Load().Commit(reply.deliver)
	reply.expect(t, "before the flush", false)
	p.Lead.SendLog(2, f.member.link, func(_, _ []byte) {})
	if got := f.feed.Sent(); got != 0 {
		t.Errorf("records sent before the flush = %d, want 0", got)
	}
	p.Lead.flushLog()
	reply.expect(t, "after the flush", true)
}

func TestDeposedPrimaryAcknowledgesNoUncommittedWrite(t *testing.T) {
	p := newTestPrimary(2)
	reply := p.write()
	var then callbacks
	p.mu.Lock()
	p.Lead.end()
	p.Lead.advanceLocked(&then)
	p.unlock(&then)
	reply.expect(t, "after the primary has stepped down", false)
}

// discardingStore is a stub cache whose Clear and Charge do nothing.
type discardingStore struct{ partial.Store }

func (discardingStore) Clear()       {}
func (discardingStore) Charge(int64) {}

func TestCommitWaitsForALightHostThatCachesTheKey(t *testing.T) {
	const light = 7
	p := newTestPrimary()
	g := &p.Grants
	g.terms.Listed = []cache.NodeID{light}
	g.reconcileDirectory(g.terms.Listed)
	holder := partial.NewHolder(discardingStore{})
	holder.Begin(g.now(), func(message []byte) { g.receive(&member{process: light, link: new(fakeLink)}, string(message)) })
	if !g.directory.Grant(light, "R", "k", 0, []byte("old")) {
		t.Fatal("Grant = false, want true")
	}

	reply := p.write()
	reply.expect(t, "while the light host caches the old value", false)
	holder.End()
	p.Lead.flushLog()
	reply.expect(t, "after the light host has emptied its cache", true)
}

func TestReadWaitsForAnUncommittedWrite(t *testing.T) {
	p := newTestPrimary(2)
	p.write()
	ofKey, ofAllKeys := new(heldReply), new(heldReply)
	p.Reads.CommitRead(p.Reads.Uncommitted("k"), ofKey.deliver)
	p.Reads.CommitRead(p.Reads.UncommittedAny(), ofAllKeys.deliver)
	ofKey.expect(t, "a read of the key before the commit", false)
	ofAllKeys.expect(t, "a read of all keys before the commit", false)
	p.acknowledge(2, p.log.Index())
	ofKey.expect(t, "a read of the key after the commit", true)
	ofAllKeys.expect(t, "a read of all keys after the commit", true)
}

// A read lease expires by the clock alone, because a process that resumes from a pause may serve a read before
// any background work runs.
func TestReadLeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, elapse := range map[string]func(*Replicator){
			"a pause": func(*Replicator) { time.Sleep(time.Second) },
			// While the machine is suspended, the wall clock advances but the monotonic clock does not.
			"a suspension": func(o *Replicator) { o.clock.drift.Add(-int64(time.Second)) },
		} {
			o := newHost(nil, nil)
			now, _ := o.clock.read()
			o.Reads.renew(view.Output{Lease: now + time.Second}, false)
			before := o.Reads.HasLease()
			elapse(o)
			if after := o.Reads.HasLease(); !before || after {
				t.Errorf("HasLease before %s = %v, and after it = %v; want true, false", name, before, after)
			}
		}
	})
}

func TestReplicaWithoutThePrimarysDataUsesNoLease(t *testing.T) {
	o := newReplica(t, new(fakeLink))
	o.applyStep(view.Output{Follows: true, Lease: view.Never})
	if o.Reads.HasLease() {
		t.Error("HasLease before the full sync = true, want false")
	}
}

// A replica commits its own clients' writes when the other replicas have acknowledged them directly.
func TestReplicaCommitsOnlyWhatItsPeersHave(t *testing.T) {
	o := newReplica(t, new(fakeLink))
	o.Linked(fakePeer{3}, new(fakeLink), new(State))
	o.followed.applied, o.followed.awaited = 5, []cache.NodeID{3}
	o.Receive(3, string([]byte{peerAckMessage, 1, 2, 4}))
	if got := o.Following.ackedByPeers(); got != 4 {
		t.Errorf("commit index with 5 records here and 4 on the peer = %d, want 4", got)
	}
}

// A primary with the only copy of the data fsyncs every write. When a replica returns, it continues until the
// new membership is on disk, because after a restart with the old membership it would not wait for the
// replica's writes.
func TestSoleCopyKeepsSyncingUntilTheNextViewIsStored(t *testing.T) {
	o := newMember(Host{Files: new(trace)})
	o.Syncs.reconcileSoleCopy(true, true)
	for _, stored := range []bool{false, true} {
		o.Syncs.reconcileSoleCopy(false, stored)
		if got := o.Syncs.owesSync(); got == stored {
			t.Errorf("view stored = %v: syncs each write = %v, want %v", stored, got, !stored)
		}
	}
}

func TestWriteFailsWithTooFewReplicas(t *testing.T) {
	o := newHost(nil, nil)
	o.SetMinReplicas(1)
	if lacks, err := o.LacksReplicas(), o.ConfirmReplicas(); !lacks || err == nil {
		t.Errorf("without a replica: LacksReplicas = %v, ConfirmReplicas = %v; want true and an error", lacks, err)
	}
}
