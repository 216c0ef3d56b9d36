// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
)

// A fakePeer has read all of every log.
type fakePeer struct{ id cache.NodeID }

func (p fakePeer) ID() cache.NodeID   { return p.id }
func (p fakePeer) Node() cache.NodeID { return p.id }
func (p fakePeer) Name() string       { return p.id.String() }
func (p fakePeer) Progress() Progress {
	return Progress{Received: 9, Intact: 9, Acked: 9, Awaited: true}
}
func (p fakePeer) Ended() bool          { return false }
func (p fakePeer) Reached() time.Time   { return time.Time{} }
func (p fakePeer) Compare() func() bool { return func() bool { return true } }
func (p fakePeer) Relay(Link, uint64)   {}
func (p fakePeer) Release(bool)         {}

type fakeLink struct {
	Link
	sent []string
}

func (l *fakeLink) Addrs() []string { return nil }
func (l *fakeLink) LocalIP() string { return "" }
func (l *fakeLink) Wake()           {}

func (l *fakeLink) SendLong(head, body []byte)  { l.Send(append(head, body...), false) }
func (l *fakeLink) Send(message []byte, _ bool) { l.sent = append(l.sent, string(message)) }
func (l *fakeLink) Idle() bool                  { return true }
func (l *fakeLink) Silence() time.Duration      { return 0 }
func (l *fakeLink) Abandon(error)               {}

// newMember returns an Order that only the test reviews.
func newMember(id cache.NodeID) *Order {
	o := New(Config{
		ID: func() cache.NodeID { return id }, Node: id, Name: id.String(), Silence: time.Hour, LinkTimeout: 2 * time.Hour,
		Now: time.Now, Logged: func() uint64 { return 9 }, Mark: func(string) {}, Flush: func() {}, Lacking: func() {},
		Overdue: func(uint64, time.Duration, []Peer) {}, Merging: func(string, time.Time) {}, Logger: slog.New(slog.DiscardHandler),
	})
	o.SetFitness(Fit)
	return o
}

func stateOf(s State) string {
	text, _ := json.Marshal(s)
	return string(rune(stateMessage)) + string(text)
}

// FuzzReceive: whatever a member sends, a call ends exactly once.
func FuzzReceive(f *testing.F) {
	f.Add(stateOf(State{Fitness: Fit, Lost: []Position{{Primary: 3, Read: 7, Kept: 1}}}), "\x03\x01\x00\x05ok")
	f.Add("\x02\x01\x01\x02payload", "\x04\x01")
	f.Add("\x03\x01\x02\x00", "\x02\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x02ok")
	f.Add("\x03\x01\x00\x00", "\x03\x01\x00\x00")
	f.Fuzz(func(t *testing.T, first, second string) {
		o, link := newMember(1), &fakeLink{}
		o.Linked(fakePeer{2}, link, &State{Fitness: Fit, Epoch: 1, Claim: 1, Served: true, Acting: true})
		o.review()
		ended := 0
		o.Submit(RESP, []byte("request"), func([]byte, error) { ended++ })
		o.Flush()
		for _, message := range []string{first, second} {
			o.Receive(2, message)
			o.Apply(message, func() error { return nil })
			o.review()
			for o.queue.pending() {
				o.runGroup()
			}
		}
		o.Unlinked(2, link)
		o.review()
		o.close()
		if ended != 1 {
			t.Fatalf("the call has ended %d times", ended)
		}
	})
}

// actingWithFollower returns the primary 1 with the follower 2.
func actingWithFollower(t *testing.T, follower Peer) *Order {
	o := newMember(1)
	o.Linked(follower, &fakeLink{}, &State{Fitness: Fit})
	o.review()
	if o.Acts() {
		t.Fatal("it acts before its peer has consented")
	}
	o.Receive(2, stateOf(State{Fitness: Fit, Epoch: 1, Follows: 1, Consents: 1}))
	o.review()
	if !o.Acts() {
		t.Fatal("it does not act")
	}
	return o
}

func TestResignationAwaitsWrites(t *testing.T) {
	o := actingWithFollower(t, fakePeer{2})
	term := o.Enter()
	o.SetFitness(Stopping)
	o.review()
	if term.Lasts() || o.Enter() != nil || o.Hello().Claim == 0 {
		t.Fatalf("with a write under way: %+v", o.Hello())
	}
	o.Leave()
	o.review()
	if s := o.Hello(); s.Claim != 0 || s.Heir != 2 || s.Wrote != 9 {
		t.Fatalf("after the write: %+v", s)
	}
}

// A laggard has acknowledged nothing.
type laggard struct{ fakePeer }

func (laggard) Progress() Progress { return Progress{Awaited: true} }

// The primary has stood still, and its follower has taken over meanwhile.
func TestDeposedPrimaryDoesNotAnswer(t *testing.T) {
	o := actingWithFollower(t, laggard{fakePeer{2}})
	term := o.Enter()
	o.Receive(2, stateOf(State{Fitness: Fit, Epoch: 2, Claim: 2, Served: true, Acting: true}))
	if o.Acts() {
		t.Error("it acts beside a linked primary")
	}
	o.Leave()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var err error
	term.Commit(func(result error) { err = result })
	if err != errDeposed || term.Await(ctx) == nil {
		t.Errorf("its write ends with %v", err)
	}
	o.review()
	if s := o.Hello(); s.Claim != 0 || s.Follows != 2 {
		t.Errorf("afterwards: %+v", s)
	}
}

// An acknowledger has this member's log up to a position.
type acknowledger struct {
	fakePeer
	acked *uint64
}

func (p acknowledger) Progress() Progress { return Progress{Awaited: true, Acked: *p.acked} }

// The primary 1 waits for the members 2 and 3 to acknowledge change 9. Its link with 2 is replaced.
func TestWritesUnderWayWhenAMemberReturns(t *testing.T) {
	follower := State{Fitness: Fit, Epoch: 1, Follows: 1, Consents: 1}
	successor := State{Fitness: Fit, Epoch: 2, Claim: 2, Served: true, Acting: true}
	followerOfThird := State{Fitness: Fit, Epoch: 2, Follows: 3, Consents: 2}
	for name, x := range map[string]struct {
		resigns bool
		third   *State // nil: its link has ended
		acked   uint64
		hello   State
		want    error
	}{
		"it still follows":                    {acked: 8, hello: follower},
		"it has taken over":                   {acked: 8, hello: successor, want: errDeposed},
		"it has taken over from one resigned": {resigns: true, acked: 8, hello: successor, want: errDeposed},
		"it is the heir, and has the log":     {resigns: true, acked: 9, hello: successor},
		"it follows a successor out of sight": {acked: 8, hello: followerOfThird, want: errDeposed},
		"it follows one behind a silent link": {third: &follower, acked: 8, hello: followerOfThird, want: errDeposed},
		"it follows the linked heir":          {resigns: true, third: &successor, acked: 8, hello: followerOfThird},
	} {
		ofSecond, ofThird := x.acked, uint64(8)
		o, second, toSecond, toThird := newMember(1), acknowledger{fakePeer{2}, &ofSecond}, &fakeLink{}, &fakeLink{}
		o.Linked(second, toSecond, &State{Fitness: Fit})
		o.Linked(acknowledger{fakePeer{3}, &ofThird}, toThird, &State{Fitness: Fit})
		o.review()
		o.Receive(2, stateOf(follower))
		o.Receive(3, stateOf(follower))
		o.review()
		var results []error
		o.Enter().Commit(func(err error) { results = append(results, err) })
		o.Leave()
		if x.resigns {
			o.SetFitness(Behind)
			o.review()
		}
		o.Unlinked(2, toSecond)
		if x.third == nil {
			o.Unlinked(3, toThird)
		} else {
			o.Receive(3, stateOf(*x.third))
		}
		o.Linked(second, &fakeLink{}, &x.hello)
		ofSecond, ofThird = 9, 9
		o.Advanced()
		if len(results) != 1 || results[0] != x.want {
			t.Errorf("%s: the write ends with %v, want %v", name, results, x.want)
		}
	}
}

func TestHeirWaitsForTheLog(t *testing.T) {
	o := newMember(1)
	resigned := State{Fitness: Stopping, Epoch: 1, Resigned: 1, Heir: 1, Wrote: 10, Follows: 1, Consents: 2}
	o.Linked(fakePeer{2}, &fakeLink{}, &resigned)
	o.review()
	if o.Acts() || o.Hello().Claim != 2 {
		t.Fatalf("with 9 of 10 changes: %+v", o.Hello())
	}
	resigned.Wrote = 9
	o.Receive(2, stateOf(resigned))
	o.review()
	if !o.Acts() {
		t.Fatalf("with all changes: %+v", o.Hello())
	}
}

func TestNewcomerDoesNotTakeOver(t *testing.T) {
	o := newMember(1)
	o.SetFitness(Unloaded)
	o.review()
	if o.Hello().Claim != 0 {
		t.Fatalf("it claims the role before it is loaded: %+v", o.Hello())
	}
	o.Linked(fakePeer{2}, &fakeLink{}, &State{Fitness: Fit, Epoch: 1, Claim: 1, Served: true, Acting: true})
	o.SetFitness(Fit)
	o.review()
	if s := o.Hello(); s.Claim != 0 || s.Follows != 2 {
		t.Fatalf("beside a primary with a larger id: %+v", s)
	}
}

// A trailer has a log that this member has read up to a position.
type trailer struct {
	fakePeer
	read *uint64
}

func (p trailer) Progress() Progress { return Progress{Received: *p.read, Intact: *p.read} }

// A reply travels in the urgent lane, and so may overtake its changes.
func TestOriginAppliesBeforeReply(t *testing.T) {
	o, read := newMember(1), uint64(4)
	o.Linked(trailer{fakePeer{2}, &read}, &fakeLink{}, &State{Fitness: Fit, Epoch: 1, Claim: 1, Served: true, Acting: true})
	o.review()
	got := ""
	o.Submit(RESP, []byte("request"), func(reply []byte, _ error) { got = string(reply) })
	o.Flush()
	o.Receive(2, string([]byte{replyMessage, 1, byte(statusDone), 5})+"ok")
	if got != "" {
		t.Fatalf("with 4 of 5 changes it delivers %q", got)
	}
	read++
	o.Advanced()
	if got != "ok" {
		t.Fatalf("with all changes it delivers %q", got)
	}
}

// The claim is made in the very review that finds the primary gone.
func TestClaimantWaitsForConsent(t *testing.T) {
	o := newMember(1)
	o.Linked(fakePeer{2}, &fakeLink{}, &State{Fitness: Fit, Epoch: 1, Claim: 1, Served: true, Acting: true})
	o.Linked(fakePeer{3}, &fakeLink{}, &State{Fitness: Fit, Epoch: 1, Follows: 2, Consents: 1})
	o.review()
	o.Receive(2, stateOf(State{Fitness: Stopping, Epoch: 1, Resigned: 1, Heir: 1}))
	o.review()
	if o.Acts() || o.Hello().Claim != 2 {
		t.Fatalf("before any member follows it: %+v", o.Hello())
	}
}

// Its link with the primary has ended a little earlier than that of the third member.
func TestClaimantWaitsForMemberThatMissesThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, link := newMember(1), &fakeLink{}
		o.Linked(fakePeer{2}, link, &State{Fitness: Fit, Epoch: 1, Claim: 1, Served: true, Acting: true})
		o.Linked(fakePeer{3}, &fakeLink{}, &State{Fitness: Fit, Epoch: 1, Follows: 2, Consents: 1, Misses: true})
		o.Unlinked(2, link)
		for range beatsPerSilence {
			o.review()
			time.Sleep(o.config.Silence / beatsPerSilence)
		}
		if o.Acts() || o.Hello().Claim != 2 {
			t.Fatalf("while the third misses the primary: %+v", o.Hello())
		}
		o.Receive(3, stateOf(State{Fitness: Fit, Epoch: 2, Follows: 2, Consents: 1}))
		o.review()
		if !o.Acts() {
			t.Fatalf("when the third stays with the primary: %+v", o.Hello())
		}
	})
}

// The heir has no link with the primary that has named it, and so does not know.
func TestVacancyIsClaimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newMember(1)
		o.Linked(fakePeer{2}, &fakeLink{}, &State{Fitness: Behind, Epoch: 1, Resigned: 1, Heir: 3})
		o.Linked(fakePeer{3}, &fakeLink{}, &State{Fitness: Fit, Epoch: 1})
		next := o.review()
		if o.Hello().Claim != 0 || next == 0 {
			t.Fatalf("at first: %+v, with the next review in %v", o.Hello(), next)
		}
		time.Sleep(o.grace())
		o.review()
		if o.Hello().Claim == 0 {
			t.Fatalf("after %v: %+v", o.grace(), o.Hello())
		}
	})
}

// A relayer notes from which change on its log is passed on.
type relayer struct {
	fakePeer
	from *uint64
}

func (p relayer) Relay(_ Link, from uint64) { *p.from = from }

// The third member has lost its link with the primary, and the marks of its requests with it.
func TestHeirRelaysTheLogOfALinkedPrimary(t *testing.T) {
	o, from := newMember(1), uint64(0)
	old := relayer{fakePeer{2}, &from}
	o.Linked(old, &fakeLink{}, &State{Fitness: Fit, Epoch: 1, Claim: 1, Served: true, Acting: true})
	third := State{Fitness: Fit, Epoch: 2, Follows: 1, Consents: 2, Lost: []Position{{Primary: 2, Read: 6, Kept: 7}}}
	o.Linked(fakePeer{3}, &fakeLink{}, &State{Fitness: Fit, Epoch: 1, Follows: 2, Consents: 1})
	o.Receive(2, stateOf(State{Fitness: Stopping, Epoch: 1, Resigned: 1, Heir: 1, Wrote: 9, Follows: 1, Consents: 2}))
	o.review()
	o.Receive(3, stateOf(third))
	o.review()
	if o.Acts() || from != 7 {
		t.Fatalf("beside a member with 6 of 9 changes it relays from %d: %+v", from, o.Hello())
	}
	third.Lost[0].Read = 9
	o.Receive(3, stateOf(third))
	o.review()
	if !o.Acts() {
		t.Fatalf("when all have the log: %+v", o.Hello())
	}
}
