// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"slices"
	"testing"

	"lateral/internal/db/replication/replica"
)

func TestFirstProgressOfASubscriptionPassesTheFiles(t *testing.T) {
	tr := new(trace)
	o := newReplica(t, tr)
	o.host.Files = tr
	const start = "\x01\x01{}"
	err := o.Following.ReceiveLog(tr, start)
	if err != nil || o.followed.complete {
		t.Fatalf("before writing the files: complete = %t, error = %v; want false, nil", o.followed.complete, err)
	}
	o.WorkInLoop(false, nil)
	if !o.followed.complete || !slices.Contains(tr.steps, "write") {
		t.Errorf("after steps %q: complete = %t, want a write and true", tr.steps, o.followed.complete)
	}
}

func TestLateReplyIsFollowedByProbes(t *testing.T) {
	tr := new(trace)
	o := primaryWithRequest(tr, nil)
	o.Lead.replicas[2] = &replicaState{member: o.MemberList.members[2], feed: new(replica.Feed), listed: true}
	o.Receive(2, string([]byte{probeMessage, 7}))
	o.appendMark(string(rune(endMark)))
	o.FlushInLoop(nil)
	tr.expect(t, "write set send")
}

func TestEventLoopLeavesAStalledDiskToTheExecutor(t *testing.T) {
	tr := new(trace)
	o := primaryWithRequest(tr, nil)
	resumed := make(chan struct{})
	o.watchdog.Begin(func() { close(resumed) })
	o.watchdog.ReplaceAll()
	<-resumed
	<-o.queue.wakeup
	o.FlushInLoop(nil)
	tr.expect(t, "")
	if len(o.queue.wakeup) == 0 {
		t.Error("nothing will write the files")
	}
}
