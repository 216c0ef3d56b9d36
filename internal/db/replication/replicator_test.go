// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"log/slog"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/storage/changelog"
)

type fakePeer struct{ id cache.NodeID }

func (p fakePeer) ID() cache.NodeID         { return p.id }
func (p fakePeer) Node() cache.NodeID       { return p.id }
func (p fakePeer) Name() string             { return p.id.String() }
func (p fakePeer) Ended() bool              { return false }
func (p fakePeer) LastConnected() time.Time { return time.Time{} }

type fakeLink struct {
	Link
	sent  []string
	rings bool // whether alarms fire; off for tests that call components without the lock
}

func (l *fakeLink) Addrs() []string     { return nil }
func (l *fakeLink) LocalIP() string     { return "" }
func (l *fakeLink) Wake()               {}
func (l *fakeLink) Flush()              {}
func (l *fakeLink) Hold(message []byte) { l.Send(message, false) }

func (l *fakeLink) NewAlarm(ring func()) Alarm {
	if !l.rings {
		ring = func() {}
	}
	return rawsock.NewAlarm(nil, ring)
}

func (l *fakeLink) SendLong(head, body []byte)  { l.Send(append(head, body...), false) }
func (l *fakeLink) Send(message []byte, _ bool) { l.sent = append(l.sent, string(message)) }
func (l *fakeLink) Idle() bool                  { return true }
func (l *fakeLink) Silence() time.Duration      { return 0 }
func (l *fakeLink) SetRole(cache.PeerRole)      {}
func (l *fakeLink) Abandon(error)               {}

// newMember returns a Replicator that reconciles only when the test calls reconcile.
func newMember(h Host) *Replicator {
	o := New(Config{Node: 1, Name: "h1", Silence: time.Hour, LinkTimeout: 2 * time.Hour, Now: time.Now, ViewsBegin: func() {},
		Logger: slog.New(slog.DiscardHandler)})
	h.Name, h.Copy, h.Records = "h1", emptyCopy{}, changelog.New(1, 0)
	h.HasIP, h.Room, h.PrimaryClock = func(string) bool { return true }, func() Room { return Room{} }, func(int64, time.Duration) {}
	o.Open(h)
	o.Start(Restored{})
	o.Views.SetLoaded(true)
	return o
}

// newReplica returns member 1, which knows member 2 as its primary and has subscribed to that member's log.
func newReplica(t *testing.T, l Link) *Replicator {
	o := newMember(Host{MayFound: func() bool { return false }})
	o.Linked(fakePeer{2}, l, &State{InView: true, EpochNumber: 1, Acting: true})
	o.Receive(2, "\x01"+`{"in_view":true,"claim":1,"acting":true,"rules":{"id":2,"process":2,"sent":1,"view":{"number":1,"primary":2,`+
		`"hosts":[{"id":2,"process":2,"current":true,"votes":true}],"epochs":[{"first":1,"process":2}]}}}`)
	o.reconcile()
	if o.Following.subscription == nil {
		t.Fatal("the member does not follow")
	}
	return o
}

// FuzzReceive checks that a forwarded call completes exactly once, whatever the peer sends.
func FuzzReceive(f *testing.F) {
	f.Add("\x01"+`{"in_view":true}`, "\x03\x01\x00\x05ok")
	f.Add("\x02\x01\x01\x02payload", "\x04\x01")
	f.Add("\x03\x01\x02\x00", "\x02\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x02ok")
	f.Add("\x03\x01\x00\x00", "\x03\x01\x00\x00")
	f.Add("\x03\x01\x03\x00", "\x03\x02\x00\x00\x02\x03job")
	f.Add("\x0a\x09\x01\x02", "\x02\x01\x01\x00\x01\x01\x00")
	f.Add("\x0d\x05", "\x0e\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01")
	f.Add("\x01"+`{"paces":true,"slow":true,"stall":-1,"leaves_out":[1]}`, "\x0e\x01")
	f.Fuzz(func(t *testing.T, first, second string) {
		link := new(bulkLink)
		o := newReplica(t, link)
		defer o.tasks.Wait()
		ended := 0
		o.Calls.Submit(RESP, []byte("request"), func([]byte, error) { ended++ })
		o.Calls.Flush()
		for _, message := range []string{first, second} {
			o.Receive(2, message)
			o.Executor.Apply(message, func() error { return nil })
			o.reconcile()
			for o.queue.pending() {
				o.Executor.tryGroup()
			}
		}
		o.Unlinked(2, link)
		o.reconcile()
		o.close()
		if ended != 1 {
			t.Fatalf("the call has ended %d times", ended)
		}
	})
}

// A replica applies a forwarded write before delivering its reply, even if the reply arrives ahead of the log
// record.
func TestOriginAppliesBeforeReply(t *testing.T) {
	o := newReplica(t, &fakeLink{})
	o.followed.complete, o.followed.applied = true, 4
	got := ""
	o.Calls.Submit(RESP, []byte("request"), func(reply []byte, _ error) { got = string(reply) })
	o.Calls.Flush()
	o.Receive(2, string([]byte{replyMessage, 1, byte(statusDone), 5})+"ok")
	if got != "" {
		t.Fatalf("reply with 4 of 5 changes applied = %q, want none", got)
	}
	o.followed.applied++
	o.reconcile()
	if got != "ok" {
		t.Fatalf("reply with all changes applied = %q, want ok", got)
	}
}
