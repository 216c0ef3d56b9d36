// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/valuecodec"
)

// A Ballot requests the right to take a key out of a replicated region exactly once.
type Ballot struct {
	Region, Key string
	Version     cache.Stamp   // of the element to take
	ID          cache.Stamp   // of this attempt
	Keep        time.Duration // how long a vote for it binds, at most MaxKeep
}

// MaxKeep is the longest time that a vote may bind, so that a node that crashes during a take
// does not block the key for long.
const MaxKeep = 20 * time.Second

// A Vote is a node's answer to a ballot. Wire numbers: only append.
type Vote byte

// The votes.
const (
	NoVote  Vote = iota // unknown, or the member could not be asked
	Granted             // no other ballot gets this vote until Keep is over
	Gone                // a removal is known
	Newer               // a newer version is held
	Taken               // voted for another ballot
)

// An Elector is a Region that votes.
type Elector interface {
	Vote(b Ballot) Vote
	Unvote(b Ballot) // see GiveBack
}

// A Tally is the result of a vote among the members that hold a region.
type Tally struct {
	Of      int // all members that hold it, including this node and unreachable ones
	Granted int
	Gone    bool
	Newer   bool
	Taken   bool // some have voted for another ballot
}

// Need is the majority, which two ballots cannot both have.
func (t *Tally) Need() int {
	if mutant.Off(mutant.TakeNeedsMajority) {
		return 1
	}
	return t.Of/2 + 1
}

func (t *Tally) add(v Vote) {
	switch v {
	case Granted:
		t.Granted++
	case Gone:
		t.Gone = true
	case Newer:
		t.Newer = true
	case Taken:
		t.Taken = true
	}
}

// Elect asks the members that hold the region for their votes; own returns this node's. The
// member with the smallest id is asked first and alone, so that of several simultaneous
// ballots all but one end there. Elect returns when b has a majority, when it can no longer
// get one, or when ctx ends.
func (m *Mesh) Elect(ctx context.Context, b Ballot, own func() Vote) (t Tally) {
	links, of := m.roster.ReplicaLinks(b.Region)
	t.Of = of
	if len(links)+1 < t.Need() {
		return t
	}
	if len(links) > 1 && links[0].peer.skips() { // all others would wait for it
		links = append(links[1:], links[0])
	}
	if len(links) > 0 && links[0].peer.id < m.ID() {
		if m.poll(ctx, b, links[:1], &t); t.Granted == 0 {
			return t
		}
		t.add(own())
		links = links[1:]
	} else if t.add(own()); t.Granted == 0 {
		return t
	}
	m.poll(ctx, b, links, &t)
	return t
}

// poll asks the given peers for their votes, all at once.
func (m *Mesh) poll(ctx context.Context, b Ballot, links []*Link, t *Tally) {
	answers := make(chan got, len(links))
	number := m.gets.ask(answers)
	defer m.gets.forget(number)
	frame := appendBallot(number, b)
	open := 0
	for _, l := range links {
		if m.gets.on(l, number) {
			l.Queue(frame)
			open++
		}
	}
	for ; open > 0 && t.Granted < t.Need() && !t.Gone && !t.Newer; open-- {
		select {
		case a := <-answers:
			t.add(a.vote)
		case <-ctx.Done():
			return
		}
	}
}

// GiveBack releases the votes for a ballot that has removed nothing; or, if its Version is now
// that of its removal, reports that it has won.
func (m *Mesh) GiveBack(b Ballot) {
	links, _ := m.roster.ReplicaLinks(b.Region)
	frame := appendBallot(0, b)
	for _, l := range links {
		l.Queue(frame)
	}
}

func appendBallot(number uint64, b Ballot) []byte {
	p := binary.BigEndian.AppendUint64(nil, number)
	p = valuecodec.AppendText(valuecodec.AppendText(p, b.Region), b.Key)
	for _, s := range []cache.Stamp{b.Version, b.ID} {
		p = binary.BigEndian.AppendUint64(p, s.Time)
		p = binary.BigEndian.AppendUint64(p, uint64(s.Node))
	}
	return AppendFrame(nil, frameTake, binary.AppendUvarint(p, uint64(b.Keep.Milliseconds())))
}

// takeBallot answers a peer's ballot, or releases the vote for it.
func (l *Link) takeBallot(s *Payload) error {
	number := s.Uint64()
	b := Ballot{Region: s.TextUpTo(cache.MaxRegion), Key: s.TextUpTo(cache.MaxKey)}
	b.Version = s.Stamp()
	b.ID = s.Stamp()
	keep := s.Uvarint64()
	if err := s.Err(); err != nil {
		return err
	}
	b.Keep = time.Duration(min(keep, uint64(MaxKeep.Milliseconds())+1)) * time.Millisecond
	r, votes := l.m.Held(b.Region).(Elector)
	switch {
	case number == 0 && votes:
		r.Unvote(b)
	case number != 0:
		v := NoVote
		if votes && l.m.c.Receive && b.Keep <= MaxKeep {
			v = r.Vote(b)
		}
		l.Queue(AppendFrame(nil, frameVote, append(binary.BigEndian.AppendUint64(nil, number), byte(v))))
	}
	return nil
}

// takeVote passes a peer's vote to the ballot.
func (l *Link) takeVote(s *Payload) error {
	number, v := s.Uint64(), s.Take(1)
	if err := s.Err(); err != nil {
		return err
	}
	l.m.gets.deliver(l, number, got{vote: Vote(v[0])})
	return nil
}
