// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/coherence"
	"lateral/internal/testutil/memnet"
)

// A node that joins is ready only when it has been bootstrapped and compared with all peers
// that have the region. Until then it reports its progress; afterwards it stays ready.
func TestReadyWhenFilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		j, all := donors(t, n, 2, 20_000)
		for _, s := range all {
			until(t, time.Second, "a donor is ready", func() bool { return s.Unready(s.state) == "" })
		}
		j.run()
		said := map[string]bool{}
		until(t, time.Minute, "ready", func() bool {
			why := j.Unready(j.state)
			word, _, _ := strings.Cut(why, " ")
			said[word] = true
			if why == "" && !equal(j, all[0]) {
				t.Error("ready, and not equal")
			}
			return why == ""
		})
		if !said["no"] || !said["filling"] || !said["comparing"] {
			t.Errorf("said %v", said)
		}
		if j.Unready(j.user) != "" {
			t.Error("an invalidated region has nothing to wait for")
		}
		late := newStation(t, n, 9, 9)
		late.keep(late.state, "more")
		late.knows(j)
		j.knows(late)
		if why := j.Unready(j.state); why != "" {
			t.Error("not ready any more:", why)
		}
		for _, s := range append(all, j) {
			s.close()
		}
	})
}

// A node without peers is ready after a second. It waits for known peers that do not answer
// only for a limited time.
func TestReadyWithoutPeers(t *testing.T) {
	addr := netip.AddrPortFrom(at(7), 1).String()
	for name, x := range map[string]struct {
		peers []Peer
		after time.Duration
		why   string
	}{
		"alone":          {nil, settleTime, "looking for peers"},
		"a silent one":   {[]Peer{{ID: 7, Host: "h7", Service: "s", Endpoint: "E", Addrs: []string{addr}, Receive: true}}, readyPatience, "no link yet with h7/s.E@" + addr},
		"an address":     {[]Peer{{Addrs: []string{addr}, Receive: true}}, readyPatience, "no link yet with " + addr},
		"one long gone":  {[]Peer{{ID: 7, Stale: true, Receive: true}}, settleTime, "looking for peers"},
		"one that sends": {[]Peer{{ID: 7}}, settleTime, "looking for peers"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				s := newStation(t, n, 1, 1)
				for _, p := range x.peers {
					if p.ID != 0 {
						s.book.peers[p.ID] = p
					} else {
						s.book.fixed = append(s.book.fixed, p)
					}
				}
				s.run()
				synctest.Wait()
				if why := s.Unready(s.state); why != x.why {
					t.Errorf("it says %q, want %q", why, x.why)
				}
				if took := until(t, time.Minute, "ready", func() bool { return s.Unready(s.state) == "" }); took != x.after {
					t.Errorf("after %v, want %v", took, x.after)
				}
				s.close()
			})
		})
	}
}

// A node waits equally long for a linked peer that does not answer, and beside a peer
// without the region only as long as if it were alone.
func TestReadyBesideTheMute(t *testing.T) {
	for mode, after := range map[coherence.Mode]time.Duration{"replicate": readyPatience, "invalidate": settleTime} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			s := newStation(t, n, 1, 1, func(c *Config) { c.LinkTimeout = time.Hour })
			s.keep(s.state, "k")
			s.run()
			c, _ := greet(t, n, 2, s, func(h *hello) { h.Regions = []regionInfo{{Name: "State", Mode: mode}} })
			synctest.Wait()
			if took := until(t, time.Hour, "ready", func() bool { return s.Unready(s.state) == "" }); took != after {
				t.Errorf("%s: after %v, want %v", mode, took, after)
			}
			c.Close()
			s.close()
		})
	}
}
