// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/binary"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
)

// The frames, in the notation of package mesh:
//
//	26 take      uint64 number of the request, 0: gives the vote back; text region; text key; 2 × uint64 version of the element, or with 0 of its removal by the sender; 2 × uint64 version of the attempt; uvarint ms for which a vote binds
//	27 vote      uint64 number of the request; byte (0: unknown, 1: yes, 2: the element is removed, 3: a newer version exists, 4: voted for another attempt)
const (
	frameTake mesh.FrameType = 26 // requests a vote to take an element out exactly once
	frameVote mesh.FrameType = 27 // the vote, or the reason for a refusal
)

// Voters runs the votes that decide which node may take an element.
type Voters struct {
	mesh       *mesh.Mesh
	memberList *mesh.MemberList
	excluded   func(*mesh.Member) bool
	receives   bool
	requests   *mesh.Requests[Vote]
}

// NewVoters registers the frames of votes with a mesh that is not running yet. excluded reports
// whether a member has been excluded for being slow.
func NewVoters(m *mesh.Mesh, excluded func(*mesh.Member) bool) *Voters {
	v := &Voters{mesh: m, excluded: excluded, memberList: m.MemberList(), receives: m.Config().Receive, requests: mesh.NewRequests[Vote](m)}
	m.Handle(
		mesh.Frame{Type: frameTake, Name: "take", Needs: cache.AnyPeer, Limit: mesh.MaxKeyFrame, Receive: v.receiveBallot},
		mesh.Frame{Type: frameVote, Name: "vote", Needs: cache.AnyPeer, Receive: v.receiveVote},
	)
	return v
}

// A Ballot requests the right to take a key out of a replicated region exactly once.
type Ballot struct {
	Region, Key string
	Version     cache.Stamp   // version of the element to take
	ID          cache.Stamp   // identifies this attempt
	Keep        time.Duration // how long a vote for this ballot is binding; at most MaxKeep
}

// MaxKeep is the longest time for which a vote is binding, so that a node that crashes during a
// Take does not block the key for long.
const MaxKeep = 20 * time.Second

// A Vote is a node's answer to a ballot. The values are sent on the wire, so only append new ones.
type Vote byte

// The votes.
const (
	NoVote  Vote = iota // unknown, or the member could not be asked
	Granted             // no other ballot gets this vote until Keep is over
	Gone                // the voter knows that the element was removed
	Newer               // the voter holds a newer version
	Taken               // voted for another ballot
)

// An Elector is a region that can vote on ballots.
type Elector interface {
	Vote(b Ballot) Vote
	Unvote(b Ballot) // ends the vote for b; see Voters.ReleaseVotes
}

// A Tally is the result of a vote among the members that hold a region.
type Tally struct {
	// number of members that hold the region, including this node and unreachable ones
	Members int
	Granted int
	Gone    bool
	Newer   bool
	Taken   bool // some have voted for another ballot
}

// Need returns the number of votes that make a majority.
func (t *Tally) Need() int {
	return t.Members/2 + 1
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

// Elect collects votes for b from the members that hold the region; the callback supplies this
// node's vote. It returns when b has a majority, when a refusal ends the attempt, when all members
// have answered, or when ctx ends.
func (v *Voters) Elect(ctx context.Context, b Ballot, own func() Vote) (t Tally) {
	links, of := v.memberList.ReplicaLinks(b.Region)
	t.Members = of
	if len(links)+1 < t.Need() {
		return t
	}
	// Do not ask an excluded (slow) member first, because the whole vote would wait for it.
	if len(links) > 1 && v.excluded(links[0].Member()) {
		links = append(links[1:], links[0])
	}
	// Ask the member with the smallest ID first, and alone. Of several simultaneous ballots, all
	// but one then fail at this step instead of splitting the votes.
	if len(links) > 0 && links[0].Member().ID() < v.mesh.ID() {
		v.poll(ctx, b, links[:1], &t)
		if t.Granted == 0 {
			return t
		}
		t.add(own())
		links = links[1:]
	} else {
		t.add(own())
	}
	if t.Granted == 0 {
		return t
	}
	v.poll(ctx, b, links, &t)
	return t
}

// poll asks the given peers for their votes, all at once.
func (v *Voters) poll(ctx context.Context, b Ballot, links []*mesh.Link, t *Tally) {
	answers := make(chan mesh.Response[Vote], len(links))
	number := v.requests.Open(answers)
	defer v.requests.Close(number)
	frame := appendBallot(number, b)
	open := 0
	for _, l := range links {
		if v.requests.Expect(l, number) {
			l.Out.Queue(frame)
			open++
		}
	}
	for ; open > 0 && t.Granted < t.Need() && !t.Gone && !t.Newer; open-- {
		select {
		case a := <-answers:
			t.add(a.Value)
		case <-ctx.Done():
			return
		}
	}
}

// ReleaseVotes tells the voters that an attempt is over. If the attempt removed nothing, they release
// their votes. If it won, the caller first sets b.Version to the stamp of the removal.
func (v *Voters) ReleaseVotes(b Ballot) {
	links, _ := v.memberList.ReplicaLinks(b.Region)
	frame := appendBallot(0, b)
	for _, l := range links {
		l.Out.Queue(frame)
	}
}

func appendBallot(number uint64, b Ballot) []byte {
	p := binary.BigEndian.AppendUint64(nil, number)
	p = valuecodec.AppendText(valuecodec.AppendText(p, b.Region), b.Key)
	for _, s := range []cache.Stamp{b.Version, b.ID} {
		p = binary.BigEndian.AppendUint64(p, s.Time)
		p = binary.BigEndian.AppendUint64(p, uint64(s.Node))
	}
	return mesh.AppendFrame(nil, frameTake, binary.AppendUvarint(p, uint64(b.Keep.Milliseconds())))
}

// receiveBallot answers a peer's ballot, or releases the vote for it.
func (v *Voters) receiveBallot(l *mesh.Link, s *mesh.Payload) error {
	number := s.Uint64()
	b := Ballot{Region: s.TextUpTo(cache.MaxRegion), Key: s.TextUpTo(cache.MaxKey)}
	b.Version = s.Stamp()
	b.ID = s.Stamp()
	keep := s.Uvarint64()
	if err := s.Err(); err != nil {
		return err
	}
	b.Keep = time.Duration(min(keep, uint64(MaxKeep.Milliseconds())+1)) * time.Millisecond
	r, votes := v.mesh.ExistingRegion(b.Region).(Elector)
	switch {
	case number == 0 && votes:
		r.Unvote(b)
	case number != 0:
		vote := NoVote
		if votes && v.receives && b.Keep <= MaxKeep {
			vote = r.Vote(b)
		}
		l.Out.Queue(mesh.AppendFrame(nil, frameVote, append(binary.BigEndian.AppendUint64(nil, number), byte(vote))))
	}
	return nil
}

// receiveVote passes a peer's vote to the ballot.
func (v *Voters) receiveVote(l *mesh.Link, s *mesh.Payload) error {
	number, vote := s.Uint64(), Vote(s.Byte())
	if err := s.Err(); err != nil {
		return err
	}
	v.requests.Deliver(l, number, vote)
	return nil
}
