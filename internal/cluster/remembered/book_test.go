// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/cluster/mesh"
)

var start = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// An inherited peer is missing if it may be running behind a partition.
func TestWhichInheritedPeersAreMissing(t *testing.T) {
	for _, c := range []struct {
		was  state
		dial outcome
		want bool
	}{{linked, unanswered, true}, {linked, absent, false}, {linked, unrelated, false}, {linked, undecided, false},
		{lost, unanswered, true}, {lost, absent, true}, {left, unanswered, false}} {
		var b book
		b.inherit(start, []record{{Name: "h2/s.LTCP", Addrs: []string{"10.0.0.2:1"}, State: c.was, Since: start}})
		b.dialled(start, b.peers[0], c.dial)
		if got := len(b.missing()) == 1; got != c.want {
			t.Errorf("state %s, outcome %d: missing = %t, want %t", c.was, c.dial, got, c.want)
		}
	}
}

// Machines that were cloned with their name are remembered separately.
func TestClonesAreBothRemembered(t *testing.T) {
	var b book
	b.inherit(start, []record{{Name: "h/s.LTCP", ID: 1, Addrs: []string{"10.0.0.2:1"}, State: linked}, {Name: "h/s.LTCP", ID: 2, Addrs: []string{"10.0.0.3:1"}, State: linked}})
	b.link(start, record{Name: "h/s.LTCP", ID: 3, Addrs: []string{"10.0.0.2:1"}})
	if len(b.peers) != 2 || b.peers[0].Addrs[0] != "10.0.0.3:1" || b.peers[1].ID != 3 {
		t.Errorf("peers = %+v, want the clone and the new process", b.records())
	}
}

// Short-lived peers do not push a missing peer out of the book.
func TestFullBookDropsDepartedPeers(t *testing.T) {
	var b book
	missing := b.link(start, record{Name: "h/s.LTCP", ID: 1, Addrs: []string{"10.0.0.2:1"}})
	b.unlink(start, missing, lost)
	for i := range 2 * maxPeers {
		now := start.Add(time.Duration(i) * time.Minute)
		b.unlink(now, b.link(now, record{Name: fmt.Sprint("pod", i), ID: mesh.Word(2 + i), Addrs: []string{fmt.Sprint("10.1.0.1:", i+1)}}), left)
	}
	if len(b.peers) != maxPeers || b.peers[0] != missing {
		t.Errorf("%d peers, the first is %s; want %d, the first being the lost peer", len(b.peers), b.peers[0].Name, maxPeers)
	}
}
