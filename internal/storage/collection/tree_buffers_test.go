// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"lateral/internal/base/borrow"
)

func TestGrowingLeavesMakeLittleGarbage(t *testing.T) {
	if borrow.Checked {
		t.Skip("the race detector allocates differently")
	}
	names := make([]string, 50_000)
	for i := range names {
		names[i] = fmt.Sprintf("member:%033d", i)
	}
	for kind, value := range map[Kind]string{Set: "", Hash: strings.Repeat("v", 100)} {
		var before, after runtime.MemStats
		c := Empty(kind).ForkPlain()
		runtime.ReadMemStats(&before)
		for _, name := range names {
			c.putOwned(Member{Name: name, Value: value})
		}
		runtime.ReadMemStats(&after)
		times := float64(after.TotalAlloc-before.TotalAlloc) / float64(c.members.weight())
		t.Logf("a %s has allocated %.1f times its weight", kind, times)
		if times > 3 {
			t.Fail()
		}
	}
}

func TestReusedBuffersChangeNoSnapshot(t *testing.T) {
	const members = 3000
	valueOf := func(round, i int) string { return strings.Repeat(fmt.Sprint(round), 1+(i*7+round*31)%90) }
	snapshots := []*Collection{Empty(Hash)}
	for round := range 5 {
		c := snapshots[round].ForkPlain()
		for i := range members / 2 {
			c.remove(fmt.Sprint(i))
		}
		for i := range members {
			c.putOwned(Member{Name: fmt.Sprint(i), Value: valueOf(round, i)})
		}
		snapshots = append(snapshots, c)
	}
	for round, c := range snapshots[1:] {
		for i := range members {
			if value, _ := c.Get(fmt.Sprint(i)); value != valueOf(round, i) {
				t.Fatalf("snapshot of round %d: field %d = %q, want %q", round, i, value, valueOf(round, i))
			}
		}
	}
}
