// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// After a restart, lastTogether returns the time up to which a peer's changes are known to have
// arrived, judging by the stored membership and data.
func TestLastTogetherAfterARestart(t *testing.T) {
	const earlier, later = cache.NodeID(1), cache.NodeID(2) // the peer's node IDs before and after its restart
	const end = 100_000
	peer := func(until, received int64) StoredMember {
		return StoredMember{Name: "peer/s", Node: earlier.String(), Until: until, Received: received}
	}
	third := func(missing bool) StoredMember {
		return StoredMember{Name: "third/s", Node: cache.NodeID(3).String(), Until: 50_000, Received: 49_000, Missing: missing}
	}
	for name, test := range map[string]struct {
		members   []StoredMember
		lastWrite int64 // the peer's newest write in the files
		damaged   bool
		want      int64
	}{
		"damaged snapshot":             {members: []StoredMember{peer(end, end)}, damaged: true, want: nothingReceived},
		"link closed before a round":   {members: []StoredMember{peer(end, 70_000)}, want: 70_000},
		"crash before a round":         {members: []StoredMember{peer(0, 70_000)}, lastWrite: 99_000, want: 70_000},
		"crash with a silent peer":     {members: []StoredMember{peer(0, 0)}, lastWrite: 10_000, want: 90_000},
		"crash with a busy peer":       {members: []StoredMember{peer(0, 0)}, lastWrite: 99_000, want: 99_000},
		"files of an earlier release":  {members: []StoredMember{peer(80_000, 0)}, want: 70_000},
		"known only from another list": {members: []StoredMember{{Name: "peer/s", Until: end}}, want: nothingReceived},
		"third member awaited":         {members: []StoredMember{peer(end, end), third(false)}, want: 49_000},
		"third member missing":         {members: []StoredMember{peer(end, end), third(true)}, want: 49_000},
	} {
		t.Run(name, func(t *testing.T) {
			rp := &Repairer{c: &mesh.Config{LinkTimeout: 5 * time.Second}}
			var coverage converge.Coverage
			coverage.Raise(earlier, cache.StampAt(test.lastWrite, 0).Time)
			rp.Restore(Stored{End: time.UnixMilli(end), Members: test.members, LacksRecords: test.damaged, Coverages: map[string]converge.Coverage{"r": coverage}})
			l := &link{rp: rp}
			l.process.Host, l.process.Service, l.process.Node = "peer", "s", later
			l.process.Persists, l.process.Receive = true, true
			rp.restartWait.linked(l)
			if got := rp.restartWait.lastTogether(l); got != test.want {
				t.Errorf("lastTogether = %d, want %d", got, test.want)
			}
		})
	}
}

// When a link closes, the peer's changes count as delivered only up to its last progress report or
// write. If the peer shut down cleanly with nothing left to send, all of them count.
func TestDeliveredUntil(t *testing.T) {
	const now = 100_000
	at := func(milli int64) uint64 { return cache.StampAt(milli, 0).Time }
	for name, test := range map[string]struct {
		state mesh.MemberState
		heard uint64
		want  int64
	}{
		"link died unnoticed":         {mesh.MemberState{Intact: true}, at(95_000), 95_000},
		"write after the last report": {mesh.MemberState{Intact: true, Written: at(95_500)}, at(95_000), 95_500},
		"write behind a gap":          {mesh.MemberState{Written: at(99_000)}, at(95_000), 95_000},
		"gap and no report":           {mesh.MemberState{Written: at(99_000)}, 0, nothingReceived},
		"goodbye":                     {mesh.MemberState{Intact: true, Left: true}, at(99_000), now},
		"goodbye with a backlog":      {mesh.MemberState{Intact: true, Left: true}, at(95_000), 95_000},
		"peer's clock is ahead":       {mesh.MemberState{Intact: true}, at(now + 500), now},
	} {
		if got := deliveredUntil(test.state, test.heard, now, time.Second); got != test.want {
			t.Errorf("%s: deliveredUntil = %d, want %d", name, got, test.want)
		}
	}
}
