// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"net/netip"
	"testing"
	"time"
)

// Strangers reports each new refusal once, keeps a bounded number of addresses, and stops listing old
// ones.
func TestStrangers(t *testing.T) {
	var s Strangers
	a := netip.MustParseAddr("10.0.0.7")
	if !s.Refuse(a, "x", day) || s.Refuse(netip.MustParseAddr("::ffff:10.0.0.7"), "x", day) || !s.Refuse(a, "y", day) {
		t.Error("Refuse must return true for a new address or reason, and false for a repeat")
	}
	if l := s.List(day); len(l) != 1 || l[0].Addr != "10.0.0.7" || l[0].Why != "y" || l[0].Count != 3 {
		t.Errorf("List = %+v, want 10.0.0.7 with reason y and count 3", l)
	}
	for i := range 10 * maxStrangers {
		s.Refuse(netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), "z", day.Add(time.Duration(i+1)*time.Millisecond))
	}
	l := s.List(day.Add(time.Second))
	if len(l) != maxStrangers {
		t.Errorf("List has %d addresses, want %d", len(l), maxStrangers)
	}
	for _, g := range l {
		if g.Addr == "10.0.0.7" {
			t.Error("the oldest address was not evicted")
		}
	}
	if l := s.List(day.Add(2 * strangerTime)); len(l) > 0 {
		t.Errorf("List has %d addresses after they expired, want 0", len(l))
	}
}

// Mention replaces a vague reason with a specific one, and keeps that reason until it expires.
func TestMention(t *testing.T) {
	var s Strangers
	b := netip.MustParseAddr("10.0.0.6")
	for i, m := range []struct {
		why   string
		vague bool
		at    time.Duration
		want  string
	}{{"they refuse", true, 0, "they refuse"}, {"expired", false, 1, "expired"}, {"they refuse", true, 2, "expired"}, {"another secret", false, 3, "expired"}, {"they refuse", true, 2 * strangerTime, "they refuse"}} {
		s.Mention(b, m.why, m.vague, day.Add(m.at))
		if l := s.List(day.Add(m.at)); l[0].Why != m.want || l[0].Count != int64(i+1) {
			t.Errorf("step %d: List = %+v, want reason %q and count %d", i, l, m.want, i+1)
		}
	}
}
