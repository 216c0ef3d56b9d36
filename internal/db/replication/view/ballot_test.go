// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

var ballotVoters = []uint64{1, 2, 3}

// All voters decide the same value, although they campaign, restart and lose messages at random. The last
// campaigns run undisturbed, so that a value is always decided.
func TestVotersAgree(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		ballots := []*Ballot{NewBallot(1, ballotVoters, nil), NewBallot(2, ballotVoters, nil), NewBallot(3, ballotVoters, nil)}
		var queue []BallotMessage
		decided := map[string]bool{}
		collect := func(b *Ballot) {
			queue = append(queue, b.TakeMessages()...)
			if len(b.Decided()) > 0 {
				decided[string(b.Decided())] = true
			}
		}
		deliver := func(i int) {
			m, err := DecodeBallotMessage(queue[i].Encode())
			queue = slices.Delete(queue, i, i+1)
			err = cmp.Or(err, ballots[m.To()-1].Receive(m))
			if err != nil {
				t.Fatalf("seed %d: delivering a message: %v", seed, err)
			}
			collect(ballots[m.To()-1])
		}
		for step := range 80 {
			switch i, choice := r.IntN(3), r.IntN(12); {
			case choice == 0 || len(queue) == 0:
				ballots[i].Campaign(r.Uint64N(8), fmt.Append(nil, step))
				collect(ballots[i])
			case choice == 1:
				ballots[i] = NewBallot(ballotVoters[i], ballotVoters, ballots[i].State())
			case choice == 2:
				queue = queue[1:]
			default:
				deliver(r.IntN(len(queue)))
			}
		}
		for i := range 6 {
			ballots[i%3].Campaign(0, []byte("last"))
			for collect(ballots[i%3]); len(queue) > 0; {
				deliver(0)
			}
		}
		if len(decided) != 1 {
			t.Fatalf("seed %d: decided values = %v, want exactly one", seed, decided)
		}
	}
}

// No message makes a voter lower its term or change its vote within a term.
func FuzzBallotMessage(f *testing.F) {
	candidate := NewBallot(2, ballotVoters, nil)
	candidate.Campaign(0, []byte("x"))
	f.Add(candidate.TakeMessages()[0].Encode())
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := DecodeBallotMessage(text)
		if err != nil {
			return
		}
		b := NewBallot(1, ballotVoters, &BallotState{Term: 5, Vote: 3})
		b.Receive(m)
		if s := b.State(); s.Term < 5 || (s.Term == 5 && s.Vote != 3) {
			t.Errorf("state after the message = %+v, want a later term, or term 5 with the vote for 3", s)
		}
	})
}

func TestCampaignBeginsAfterTheTermOfOtherVoters(t *testing.T) {
	voter, candidate := NewBallot(2, ballotVoters, &BallotState{Term: 20, Vote: 2}), NewBallot(1, ballotVoters, nil)
	candidate.Campaign(voter.State().Progress().Term, []byte("x"))
	exchangeBallots(t, candidate, voter)
	if got := string(candidate.Decided()); got != "x" {
		t.Errorf("the first campaign decided %q, want x", got)
	}
}

// exchangeBallots delivers four round trips of messages between two voters, which is enough to decide a value.
// Messages to the third voter are dropped.
func exchangeBallots(t *testing.T, a, b *Ballot) {
	t.Helper()
	for range 8 {
		for _, m := range a.TakeMessages() {
			if m.To() != b.self {
				continue
			}
			if err := b.Receive(m); err != nil {
				t.Fatalf("delivering a message: %v", err)
			}
		}
		a, b = b, a
	}
}

func TestRestartedVoterDoesNotVoteTwiceInATerm(t *testing.T) {
	voter, candidate := NewBallot(2, ballotVoters, &BallotState{Term: 2, Vote: 3}), NewBallot(1, ballotVoters, nil)
	candidate.Campaign(0, []byte("x"))
	exchangeBallots(t, candidate, voter)
	if got := voter.State(); got.Term != 2 || got.Vote != 3 {
		t.Errorf("state after another campaign in the same term = %+v, want term 2 and the vote for 3", got)
	}
}

func TestLaterCampaignDecidesTheAcceptedValue(t *testing.T) {
	first, second := NewBallot(1, ballotVoters, nil), NewBallot(2, ballotVoters, nil)
	first.Campaign(0, []byte("x"))
	exchangeBallots(t, first, second)
	second = NewBallot(2, ballotVoters, second.State())
	second.Campaign(0, []byte("y"))
	exchangeBallots(t, second, NewBallot(3, ballotVoters, nil))
	if got := string(second.Decided()); got != "x" {
		t.Errorf("the second campaign decided %q, want x", got)
	}
}
