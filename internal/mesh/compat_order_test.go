// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"testing"
	"time"
)

// The peer has answered writes without this node for as long as that obeyed.
func TestOverrulingNodeCatchesUp(t *testing.T) {
	p := &Member{m: &Mesh{layer: struct{ noLayer }{}}, lostAt: time.Now()}
	p.m.c.LinkTimeout = time.Hour
	p.active = &Link{m: p.m, peer: p}
	holds := func(keepingUp int) bool {
		p.reportLocked(report{}, keepingUp)
		return p.holdsUsLocked(time.Now()) != ""
	}
	p.health.in = report{Excluded: "it is slow", Others: 1}
	if !holds(1) {
		t.Fatal("it does not obey")
	}
	if !holds(2) || !p.health.out.Overruled {
		t.Fatalf("with more peers that keep up it serves at once, or does not overrule: %+v", p.health.out)
	}
	p.health.in.Confirmed = p.health.out.Ask
	if holds(2) {
		t.Fatal("it holds its clients back although it has caught up")
	}
}
