// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/db/replication/replica"
)

// A trace is a fake link, file writer and alarm that records the calls it receives.
type trace struct {
	fakeLink
	Files
	steps []string
}

func (tr *trace) note(step string) { tr.steps = append(tr.steps, step) }

func (tr *trace) Mark([]byte)   {}
func (tr *trace) WriteOut()     { tr.note("hand-over") }
func (tr *trace) Wake()         { tr.note("hand-over") }
func (tr *trace) WriteOutHere() { tr.note("write") }
func (tr *trace) Hold([]byte)   { tr.note("reply") }
func (tr *trace) Flush()        { tr.note("send") }

func (tr *trace) Unsynced() (durable, relaxed bool) { return false, true }

func (tr *trace) NewAlarm(func()) Alarm { return tr }
func (tr *trace) Set(time.Duration)     { tr.note("set") }
func (tr *trace) Clear()                { tr.note("clear") }
func (tr *trace) Close()                {}

func (tr *trace) expect(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(tr.steps, " "); got != want {
		t.Errorf("the steps are %q, want %q", got, want)
	}
	tr.steps = nil
}

// primaryWithRequest returns a primary with one queued request from member 2, whose handler calls run. No
// background loop is started.
func primaryWithRequest(tr *trace, run func(*Replicator)) *Replicator {
	o := newMember(Host{Files: tr, MayFound: func() bool { return true }})
	o.reconcile()
	o.Executor.Handle(RESP, func(r *Request) {
		run(o)
		r.Answer(nil)
	})
	o.Linked(fakePeer{2}, tr, new(State))
	o.MemberList.members[2].received.View = o.View()
	o.queue.wakeup, tr.steps = make(chan struct{}, 1), nil
	o.Receive(2, string([]byte{requestMessage, 1, 1, byte(RESP)}))
	return o
}

func TestLoneRequestStaysInItsLoop(t *testing.T) {
	tr := new(trace)
	o := primaryWithRequest(tr, func(*Replicator) { tr.note("run") })
	relieved := o.WorkInLoop(false, nil)
	tr.expect(t, "run write reply send")
	if relieved || len(o.queue.wakeup) > 0 {
		t.Error("another goroutine is woken")
	}
}

func TestLoopDoesNotWaitForTheCommandLock(t *testing.T) {
	tr := new(trace)
	o := primaryWithRequest(tr, func(*Replicator) { tr.note("run") })
	o.commandLock.Lock()
	o.WorkInLoop(false, nil)
	tr.expect(t, "")
	if len(o.queue.wakeup) == 0 {
		t.Error("nothing will run the request")
	}
}

func TestLongRequestGivesUpItsLoop(t *testing.T) {
	for _, isScript := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			began, resumed := time.Now(), make(chan struct{})
			o := primaryWithRequest(new(trace), func(o *Replicator) {
				if isScript {
					o.Scripts.HoldChanged()
				}
				<-resumed
			})
			want := o.config.Silence / beatsPerSilence / 2
			if isScript {
				want = 0
			}
			relieved := o.WorkInLoop(false, func() { close(resumed) })
			if took := time.Since(began); !relieved || took != want {
				t.Errorf("script %v: relieved %v after %v, want %v", isScript, relieved, took, want)
			}
		})
	}
}

func TestPromptReplyClearsTheAlarm(t *testing.T) {
	tr := new(trace)
	o := newReplica(t, tr)
	o.Calls.Submit(RESP, []byte("request"), func([]byte, error) {})
	o.FlushInLoop(nil)
	o.Receive(2, string([]byte{replyMessage, 1, byte(statusDone), 0}))
	tr.expect(t, "set clear")
}

func TestOnlyReplicaIsProbedOnceAClientWaits(t *testing.T) {
	tr := new(trace)
	o := primaryWithRequest(tr, nil)
	o.Lead.replicas[2] = &replicaState{member: o.MemberList.members[2], feed: new(replica.Feed), listed: true}
	o.appendMark(string(rune(endMark)))
	o.FlushInLoop(nil)
	tr.expect(t, "write send")
	o.term.Load().Commit(func(error) {})
	tr.steps = nil
	o.FlushInLoop(nil)
	tr.expect(t, "write set send")
}

func TestManyWaitingCommitsLeaveTheLogToTheWriteLoop(t *testing.T) {
	tr := new(trace)
	o := primaryWithRequest(tr, nil)
	o.Lead.replicas[2] = &replicaState{member: o.MemberList.members[2], feed: new(replica.Feed), listed: true}
	o.appendMark(string(rune(endMark)))
	for range maxUnbatched + 1 {
		o.term.Load().Commit(func(error) {})
	}
	o.FlushInLoop(nil)
	tr.expect(t, "write set hand-over")
}
