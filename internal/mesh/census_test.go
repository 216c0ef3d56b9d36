// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/converge"
)

// strictLink is a loneLink whose mesh has a strict region and is old enough to serve it.
func strictLink(t *testing.T) *Link {
	t.Helper()
	l, _, stop := loneLink()
	t.Cleanup(stop)
	l.peerHello.Version = Version
	l.m.c.Started = time.Now().Add(-time.Hour)
	l.m.Strict(time.Minute)
	return l
}

func (l *Link) grantedBy(t *testing.T) {
	t.Helper()
	p := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(l.m.Age())), uint64(time.Minute))
	if err := l.takeLease(newScan(string(p))); err != nil {
		t.Fatal(err)
	}
}

func (l *Link) reckoned(t *testing.T, set ...converge.Member) {
	t.Helper()
	_, p, err := readFrame(bytes.NewReader(appendMemberSet(nil, set)), nil)
	if err == nil {
		err = l.takeMemberSet(newScan(string(p)))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// No lease is granted to a peer that has not been sent this node's member set: it would serve
// elements that those members remove.
func TestLeaseBehindReckon(t *testing.T) {
	l := strictLink(t)
	cur, err := l.m.c.Log.Cursor(1)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		l.wanted.Store(&asked{sent: 1, lease: uint64(time.Second)})
		l.frontDue.Store(false)
		if got := l.grant(nil, cur); len(got) != 0 {
			t.Fatal("a lease is granted before the peer has the member set")
		}
		if f := l.front(nil, 0); len(f) == 0 || FrameType(f[0]) != frameReckon {
			t.Fatalf("the member set is not sent: % x", f)
		}
		if got := l.grant(nil, cur); len(got) == 0 {
			t.Fatal("no lease is granted once it does")
		}
		l.m.frontier.Linked(7, true) // a new member
	}
}

// The members that a peer counts are counted from its frame on, and no longer when they have
// ended, which empties the regions that they may have removed from.
func TestReckonedCount(t *testing.T) {
	l := strictLink(t)
	serves := func(want bool) {
		t.Helper()
		if until := l.m.Lease(); until > l.m.Age() != want {
			t.Fatalf("served till %v at %v", until, l.m.Age())
		}
	}
	me, peer := converge.Member{ID: 1, Receives: true}, converge.Member{ID: 2, Receives: true}
	l.reckoned(t, me, peer)
	l.grantedBy(t)
	serves(true)
	l.reckoned(t, me, peer, converge.Member{ID: 9})
	serves(false)
	if s := l.m.Silent(); len(s) != 1 || s[0].ID != cache.NodeID(9).String() || !s[0].Strict {
		t.Fatalf("silent: %+v", s)
	}
	l.reckoned(t, me, peer, converge.Member{ID: 9, Standing: converge.Dead})
	serves(true)
}

// An unreachable member lapses, unless there are strict regions, whose elements it may still remove.
func TestSilentMemberLapses(t *testing.T) {
	for _, strict := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l, _, stop := loneLink()
			defer stop()
			if strict {
				l.m.Strict(time.Minute)
			}
			l.m.frontier.Linked(9, true)
			l.m.frontier.Unlinked(9)
			countsAfter := func(d time.Duration) bool {
				l.m.c.Now = func() time.Time { return time.Now().Add(d) }
				l.m.reviewSilences()
				set, _, _, _ := l.m.frontier.Set()
				return slices.ContainsFunc(set, func(m converge.Member) bool { return m.ID == 9 })
			}
			if !countsAfter(0) || !countsAfter(MaxAbsence) {
				t.Errorf("strict %v: it lapses early", strict)
			}
			if counts := countsAfter(MaxAbsence + time.Second); counts != strict {
				t.Errorf("strict %v: counts %v", strict, counts)
			}
			if l.m.frontier.Ended(9) {
				t.Errorf("strict %v: it would be refused", strict)
			}
		})
	}
}
