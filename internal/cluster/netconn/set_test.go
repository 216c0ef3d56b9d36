// SPDX-License-Identifier: Apache-2.0

package netconn

import (
	"net/netip"
	"strings"
	"testing"
)

// A Set drops the right connection when it exceeds a limit. In a script, a1 adds connection 1 of
// host a, +a1 calls Keep on it and -a1 removes it.
func TestSet(t *testing.T) {
	for _, c := range []struct {
		countKept       bool
		script, dropped string
	}{
		{false, "b1 a1 a2 a3", "a1"},
		{false, "a1 b1 c1 d1", "a1"},
		{false, "a1 +a1 b1 c1 d1", "b1"},
		{false, "a1 b1 c1 -b1 d1", ""},
		{false, "a1 +a1 a2 +a2 a3 +a3 b1", "b1"},
		{true, "b1 a1 +a1 a2 +a2 a3", "a3"},
	} {
		var s Set[string]
		dropped := ""
		for step := range strings.FieldsSeq(c.script) {
			switch step[0] {
			case '+':
				s.Keep(step[1:])
			case '-':
				s.Remove(step[1:])
			default:
				dropped += s.Add(step, netip.AddrFrom4([4]byte{step[0]}), Limits{Total: 3, PerIP: 2, CountKept: c.countKept})
			}
		}
		if dropped != c.dropped || s.Keep(dropped) {
			t.Errorf("%s: dropped %q, want %q out of the set", c.script, dropped, c.dropped)
		}
	}
}
