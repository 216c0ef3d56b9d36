// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

// recordingDirectory is a Directory that records link events. The test sets its peers.
type recordingDirectory struct {
	Directory
	peers []Peer
	heard []string
}

func (r *recordingDirectory) Peers() []Peer                  { return r.peers }
func (r *recordingDirectory) Peer(cache.NodeID) (Peer, bool) { return Peer{}, false }
func (r *recordingDirectory) Linked(id cache.NodeID, up bool) {
	r.heard = append(r.heard, map[bool]string{true: "up", false: "down"}[up])
}
func (r *recordingDirectory) Left(cache.NodeID) { r.heard = append(r.heard, "left") }

func TestOutageTracking(t *testing.T) {
	for range 20 { // the order of the outages must not matter
		synctest.Test(t, testOutageTracking)
	}
}

func testOutageTracking(t *testing.T) {
	r := &recordingDirectory{peers: []Peer{{ID: 1}, {ID: 2}}}
	s := &OutageTracker{Directory: r, Settle: time.Second}
	began := time.Now()
	expect := func(what string, ok bool, after time.Duration, losses uint64) {
		t.Helper()
		since, got := s.Since()
		if got != ok || ok && since.Sub(began) != after || s.Losses() != losses {
			t.Errorf("%s: outage = %v since %v, %d losses; want %v, %v, %d", what, got, since.Sub(began), s.Losses(), ok, after, losses)
		}
	}
	expect("never linked", false, 0, 0)
	s.Linked(1, true)
	s.Linked(2, true)
	expect("linked", false, 0, 0)

	time.Sleep(time.Second)
	s.Linked(1, false)
	expect("one lost", true, time.Second, 1)
	time.Sleep(time.Second)
	s.Linked(2, false)
	s.Left(2)
	expect("another said goodbye", true, time.Second, 1)
	s.Linked(2, true)
	s.Linked(2, false)
	all := r.peers
	r.peers = all[:1]
	s.Peers() // the withdrawal datagram arrives before the goodbye on the link
	s.Left(2)
	r.peers = all
	expect("it said goodbye and was forgotten", true, time.Second, 1)
	s.Linked(2, true)
	s.Linked(2, false)
	expect("both lost", true, time.Second, 2)
	time.Sleep(time.Hour)
	s.Peers()
	expect("still believed in", true, time.Second, 2)

	s.Linked(1, true)
	time.Sleep(time.Hour)
	expect("one is back", true, time.Second, 2)
	s.caughtUp(1)
	expect("one has caught up", true, 2*time.Second, 2)
	s.Linked(2, true)
	expect("the other is back", true, 2*time.Second, 2)
	s.caughtUp(2)
	s.caughtUp(2)
	expect("both have caught up", false, 0, 2)

	// The peer disconnects again before it has caught up, so the first outage continues.
	at := time.Since(began)
	s.Linked(1, false)
	time.Sleep(time.Second)
	s.Linked(1, true)
	time.Sleep(time.Second / 2)
	s.Linked(1, false)
	time.Sleep(time.Second)
	expect("lost before it has caught up", true, at, 4)
	// A disconnection after the peer has caught up starts a new outage.
	s.Linked(1, true)
	s.caughtUp(1)
	time.Sleep(time.Second)
	at = time.Since(began)
	s.Linked(1, false)
	expect("lost later", true, at, 5)

	r.peers = r.peers[1:]
	s.Peers()
	expect("forgotten just now", true, at, 5)
	time.Sleep(time.Second)
	expect("forgotten", false, 0, 5)
	if want := []string{"up", "up", "down", "down", "left", "up", "down", "left", "up", "down", "up", "up", "down", "up", "down", "up", "down"}; !slices.Equal(r.heard, want) {
		t.Errorf("directory events = %v, want %v", r.heard, want)
	}
}
