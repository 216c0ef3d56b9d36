// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"math"
	"testing"
	"time"
)

func TestLossMeter(t *testing.T) {
	type phase struct {
		samples    int // five per second
		sent, lost int32
	}
	for name, c := range map[string]struct {
		phases []phase
		want   bool
	}{
		"12 % on a busy link":        {[]phase{{5, 100, 12}}, true},
		"1 % on a busy link":         {[]phase{{100, 1000, 10}}, false},
		"an outage of an idle link":  {[]phase{{50, 1, 0}, {5, 1, 1}}, false},
		"four seconds after the end": {[]phase{{50, 100, 12}, {20, 100, 0}}, false},
		"needless retransmissions":   {[]phase{{1, 100, 20}, {1, 100, -20}}, false},
	} {
		var m lossMeter
		now, sent, lost := time.Now(), uint32(math.MaxUint32-150), uint32(math.MaxUint32-15) // both wrap around
		m.add(now, sent, lost)
		for _, p := range c.phases {
			for range p.samples {
				now, sent, lost = now.Add(200*time.Millisecond), sent+uint32(p.sent), lost+uint32(p.lost)
				m.add(now, sent, lost)
			}
		}
		if got := m.isLossy(); got != c.want {
			t.Errorf("%s: isLossy is %v, want %v (%.1f of %.1f packets)", name, got, c.want, m.lost, m.sent)
		}
	}
}

func TestLossIsDetectedSoonerOnANewLink(t *testing.T) {
	var m lossMeter
	now := time.Now()
	for _, sample := range []struct {
		sent, lost uint32
		want       bool
	}{{6, 2, false}, {10, 3, true}, {newLinkPackets, 3, false}} {
		now = now.Add(time.Second)
		m.add(now, sample.sent, sample.lost)
		if got := m.isLossy(); got != sample.want {
			t.Errorf("%d of %d packets lost: isLossy is %v, want %v", sample.lost, sample.sent, got, sample.want)
		}
	}
}
