// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/loads"
)

func (g *rig) fillVersion(key string, version uint64, want bool) {
	g.t.Helper()
	stored, err := g.Fill(g.now, cache.Command{Key: key, Value: text(fmt.Sprint("v", version))}, version, g.Ticket(key))
	if err != nil || stored != want {
		g.t.Errorf("Fill of %s at version %d = %v, %v, want %v", key, version, stored, err, want)
	}
}

// Fill rejects a loaded value whose version in the data source is below the newest known one, as
// when it was read from a lagging database replica.
func TestOlderSourceVersionsAreRejected(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.fillVersion("k", 5, true)
		g.fillVersion("k", 4, false)
		g.see("k", "v5")
		g.fillVersion("k", 5, true)
		g.do(cache.Command{Op: cache.Remove, Key: "k", Value: loads.VersionValue(7)})
		g.see("k", "")
		g.fillVersion("k", 6, false)
		g.see("k", "")
		g.receive(cache.Command{Op: cache.Remove, Key: "k", Value: loads.VersionValue(6)}) // a late removal does not lower the known version
		g.fillVersion("k", 6, false)
		g.fillVersion("k", 7, true)
		g.receive(cache.Command{Op: cache.Remove, Key: "k", Value: loads.VersionValue(1 << 63)})
		g.fillVersion("k", 1<<63-1, false)
		g.fillVersion("other", 1, true)
		g.fill("k", "of no version", g.Ticket("k"))
		g.see("k", "of no version")
		if st := g.Stats(); st.RejectedFills != 4 {
			t.Errorf("stats = %+v, want 4 rejected fills", st)
		}
		// Even a value with the newest version is rejected if the key was removed during the load,
		// that is, after the call of Ticket.
		old := g.Ticket("k")
		g.remove("k")
		if ok, _ := g.Fill(g.now, cache.Command{Key: "k", Value: text("v")}, 1<<63, old); ok {
			t.Error("Fill stored a value with an outdated ticket")
		}
	})
}

// A source version is sent to peers only with the removal that specifies it.
func TestSourceVersionIsSentWithRemoval(t *testing.T) {
	g := open(t, Invalidate, Settings{MaxObjects: 10})
	g.do(cache.Command{Op: cache.Remove, Key: "k", Value: loads.VersionValue(7)})
	g.remove("k")
	if got := []string{g.peers.changes[0].Element.Value.Bytes, g.peers.changes[1].Element.Value.Bytes}; got[0] != loads.VersionValue(7).Bytes || got[1] != "" {
		t.Errorf("values of the removals = %q, want version 7 and none", got)
	}
}

// The data source versions passed to Fill are remembered for one to two retention periods, and for
// a bounded number of keys.
func TestVersionsAreBounded(t *testing.T) {
	g := open(t, Local, Settings{MaxObjects: 10, Retention: 10 * second})
	g.fillVersion("k", 5, true)
	g.pass(10 * second)
	g.Shrink(g.now)
	g.fillVersion("k", 4, false)
	g.now++
	g.Shrink(g.now)
	g.fillVersion("k", 4, false)
	g.pass(10 * second)
	g.now++
	g.Shrink(g.now)
	g.fillVersion("k", 4, true)
}
