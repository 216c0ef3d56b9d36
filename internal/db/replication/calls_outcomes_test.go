// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/view"
)

func ask(l *outcomeLedger, id uint64, notBefore logPlace) requestOutcome {
	c := &Call{callAttempt: callAttempt{id: id, epochNumber: notBefore.epochNumber, notBefore: notBefore.index}}
	in := valuecodec.Reader{Rest: string(l.answer(7, string(inquiryAbout([]*Call{c}))))}
	return requestOutcome{id: id, fate: requestFate(in.Byte()), reply: in.Text()}
}

// The ledger reports fateNotRun only if it would have seen the request run. Otherwise the request could run twice.
func TestLedgerDeniesOnlyWhatItWouldHaveSeen(t *testing.T) {
	var l outcomeLedger
	expect := func(id uint64, notBefore logPlace, want requestFate) {
		t.Helper()
		if got := ask(&l, id, notBefore).fate; got != want {
			t.Errorf("request %d after %v has the fate %d, want %d", id, notBefore, got, want)
		}
	}
	start := logPlace{3, 10}
	expect(1, start, fateUnknown)
	l.begin(start)
	l.begin(logPlace{4, 20})
	expect(1, start, fateNotRun)
	expect(1, logPlace{4, 0}, fateNotRun)
	expect(1, logPlace{3, 9}, fateUnknown)
	expect(1, logPlace{2, 99}, fateUnknown)

	l.note(7, requestOutcome{2, fateAnswered, "job"})
	expect(2, logPlace{2, 99}, fateAnswered)
	for id := range uint64(2) {
		l.note(7, requestOutcome{3 + id, fateAnswered, strings.Repeat("x", maxLoggedWriteReply)})
	}
	expect(2, start, fateUnknown)
	expect(4, start, fateAnswered)
	l.forget(7)
	expect(4, start, fateUnknown)
	expect(5, start, fateNotRun)
	l.reset()
	expect(5, start, fateUnknown)
}

func TestConfirmationLeavesOnlyOpenOutcomes(t *testing.T) {
	link := new(fakeLink)
	origin := newReplica(t, link)
	for range 4 {
		origin.Calls.Submit(RESP, nil, func([]byte, error) {})
	}
	origin.Calls.Flush()
	for _, id := range []byte{1, 3} {
		origin.Receive(2, string([]byte{replyMessage, id, byte(statusDone), 0}))
	}
	origin.Calls.sendConfirmations()

	keeper := newReplica(t, new(fakeLink))
	keeper.ledger.note(2, requestOutcome{1, fateAnswered, "confirmed"})
	keeper.ledger.note(2, requestOutcome{2, fateAnswered, "open"})
	if err := keeper.Receive(2, link.sent[len(link.sent)-1]); err != nil {
		t.Fatal(err)
	}
	keeper.ledger.note(2, requestOutcome{3, fateAnswered, "confirmed before its mark"})
	keeper.ledger.note(2, requestOutcome{5, fateAnswered, "later"})
	if kept := keeper.ledger.accounts[2].outcomes; len(kept) != 2 || kept[0].id != 2 || kept[1].id != 5 {
		t.Errorf("the ledger keeps %v, want requests 2 and 5", kept)
	}
}

// If the primary cannot say whether a forwarded request ran, the replica uses the reply recorded in the
// replication log. After a full sync the log has a gap, so the request fails with ErrInDoubt.
func TestPrimaryWithoutALedger(t *testing.T) {
	for _, fullSyncDone := range []bool{false, true} {
		link := new(fakeLink)
		o := newReplica(t, link)
		o.followed.complete = true
		var reply string
		var failure error
		o.Calls.Submit(RESP, nil, func(b []byte, err error) { reply, failure = string(b), err })
		o.Calls.Flush()
		o.Receive(2, string([]byte{replyMessage, 1, byte(statusInDoubt), 0}))
		o.Calls.recordOutcomes("\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x03job")
		o.followed.gaps += uint64(bit(fullSyncDone))
		o.reconcile()
		o.Receive(2, string([]byte{replyMessage, 2, byte(statusDone), 0}))
		if errors.Is(failure, cache.ErrInDoubt) != fullSyncDone || (reply == "job") == fullSyncDone {
			t.Errorf("full sync %v: reply = %q, %v; want ErrInDoubt after a full sync, and job otherwise", fullSyncDone, reply, failure)
		}
	}
}

func TestFateOfASpan(t *testing.T) {
	before, own, next := view.EpochID{First: 1, Process: 2}, view.EpochID{First: 2, Process: 1}, view.EpochID{First: 3, Process: 2}
	at := func(e view.EpochID) view.Position { return view.Position{Epoch: e, Index: 10} }
	for _, c := range []struct {
		successor    view.Epoch
		from, to     uint64
		kept, undone bool
	}{
		{view.Epoch{Start: at(own)}, 9, 10, true, false},
		{view.Epoch{Start: at(own)}, 10, 11, false, true},
		{view.Epoch{Start: at(own)}, 9, 11, false, false},
		{view.Epoch{Start: at(before)}, 10, 11, false, true},
		{view.Epoch{Start: at(own), Lossy: true}, 9, 10, true, false},
		{view.Epoch{Start: at(own), Lossy: true}, 10, 11, false, false},
		{view.Epoch{Start: view.Position{Epoch: own, Index: 10, Inexact: true}}, 10, 11, false, false},
	} {
		o := New(Config{})
		c.successor.EpochID = next
		epochs := []view.Epoch{{EpochID: before}, {EpochID: own, Start: at(before)}, c.successor}
		o.Lead.settlement.Store(&settlement{view: &view.View{Epochs: epochs}, dataDiscards: 1})
		kept, undone := Span{&Term{lead: &o.Lead, epoch: own}, c.from, c.to}.Fate()
		if kept != c.kept || undone != c.undone {
			t.Errorf("%+v: kept %v, undone %v; want %v, %v", c, kept, undone, c.kept, c.undone)
		}
	}
}
