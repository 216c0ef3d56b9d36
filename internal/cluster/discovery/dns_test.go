// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// names is a Resolver in memory.
type names struct {
	mu    sync.Mutex
	asked int
	when  []time.Time // times of the queries
	hosts map[string][]netip.Addr
	srv   map[string][]*net.SRV
	err   error
}

func (n *names) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asked++
	n.when = append(n.when, time.Now())
	if n.err != nil {
		return nil, n.err
	}
	if list, ok := n.hosts[host]; ok {
		return list, nil
	}
	return nil, &net.DNSError{Name: host, IsNotFound: true}
}

func (n *names) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return name, n.srv[name], n.err
}

func (n *names) set(err error, hosts ...netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.err, n.hosts = err, map[string][]netip.Addr{"cache.example": hosts}
	if hosts == nil {
		n.hosts = nil
	}
}

func TestDNS(t *testing.T) {
	inBubble(t, func(b *bubble) {
		n := &names{srv: map[string][]*net.SRV{"_cache._tcp.example": {{Target: "gw1.example.", Port: 8}}}}
		n.set(nil, host(2), host(1), netip.MustParseAddr("::ffff:10.0.0.2"))
		l := b.start(1, anna, func(c *Config) { c.Resolver, c.DNS = n, []string{"cache.example:7", "_cache._tcp.example"} })
		advanceTime(0)
		l.knows("0@10.0.0.1:7 0@10.0.0.2:7 0@gw1.example:8")
		l.Bind("10.0.0.1:7", anna)
		n.set(nil, host(1), host(3))
		advanceTime(resolveEvery)
		l.knows("0@10.0.0.3:7 0@gw1.example:8")
		n.set(errors.New("timed out"))
		advanceTime(resolveEvery)
		l.knows("0@10.0.0.3:7 0@gw1.example:8") // the previous answer remains
		n.set(nil, host(4))
		for range 100 { // simulate failed dials, each of which requests a new lookup
			l.Refresh()
			advanceTime(10 * time.Millisecond)
		}
		advanceTime(resolveGap)
		l.knows("0@10.0.0.4:7 0@gw1.example:8")
		n.mu.Lock()
		if n.asked > 6 {
			t.Errorf("%d DNS queries in a minute, want at most 6", n.asked)
		}
		n.mu.Unlock()
		n.set(nil)
		advanceTime(resolveEvery)
		l.knows("0@gw1.example:8")
		end(l)
	})
}

// Nodes that start together query DNS at different times, every 24 to 30 s. Their queries are also
// spread out after a dial fails on all of them.
func TestDNSSpread(t *testing.T) {
	inBubble(t, func(b *bubble) {
		all := make([]*names, 8)
		var nodes []*testNode
		for i := range all {
			n := &names{}
			n.set(nil, host(200))
			all[i] = n
			nodes = append(nodes, b.start(i+1, cache.NodeID(100+i), func(c *Config) { c.Resolver, c.DNS = n, []string{"cache.example:7"} }))
		}
		advanceTime(10 * resolveEvery)
		third, after := map[time.Time]int{}, map[time.Time]int{}
		for i, n := range all {
			n.mu.Lock()
			for k := range n.when[1:] {
				if d := n.when[k+1].Sub(n.when[k]); d > resolveEvery || d < resolveEvery*4/5 {
					t.Errorf("node %d repeated its query after %v, want 80 to 100%% of resolveEvery", i, d)
				}
			}
			third[n.when[2]]++
			n.when = nil
			n.mu.Unlock()
		}
		advanceTime(resolveGap)
		for _, l := range nodes {
			l.Refresh()
		}
		advanceTime(resolveGap + resolveJitter)
		for i, n := range all {
			n.mu.Lock()
			if len(n.when) == 0 {
				t.Errorf("node %d did not ask after a failed dial", i)
			} else {
				after[n.when[len(n.when)-1]]++
			}
			n.mu.Unlock()
		}
		if len(third) < len(all) || len(after) < len(all) {
			t.Errorf("%d nodes queried at %d distinct times, and at %d after Refresh; want a distinct time per node", len(all), len(third), len(after))
		}
		end(nodes...)
	})
}

// SRV records are used even if the resolver also returns an error, as net.Resolver.LookupSRV does when one
// record has an invalid name.
func TestPartialDNSAnswerIsUsed(t *testing.T) {
	inBubble(t, func(b *bubble) {
		n := &names{err: errors.New("invalid domain name"), srv: map[string][]*net.SRV{"_cache._tcp.example": {{Target: "gw1.example.", Port: 8}}}}
		l := b.start(1, anna, func(c *Config) { c.Resolver, c.DNS = n, []string{"_cache._tcp.example", "cache.example:7"} })
		advanceTime(0)
		l.knows("0@gw1.example:8")
		if addrs, unresolved := l.Configured(); len(addrs) != 1 || len(unresolved) != 1 || unresolved["cache.example:7"] == nil {
			t.Errorf("Configured = %v, unresolved %v; want one address, and cache.example:7 unresolved", addrs, unresolved)
		}
		if name := l.Unanswered(); name != "cache.example:7" {
			t.Errorf("Unanswered = %q, want cache.example:7", name)
		}
		end(l)
	})
}

func TestDNSCoverage(t *testing.T) {
	inBubble(t, func(b *bubble) {
		n, name := &names{}, "cache.example:7"
		n.set(nil, host(1), host(2), netip.MustParseAddr("2001:db8::2"))
		l := b.start(1, anna, func(c *Config) { c.Resolver, c.DNS = n, []string{name} })
		expect := func(wantOwn, wantComplete bool, when string) {
			if own, complete := l.DNSCoverage(name); own != wantOwn || complete != wantComplete {
				t.Errorf("%s: DNSCoverage = %v, %v, want %v, %v", when, own, complete, wantOwn, wantComplete)
			}
		}
		advanceTime(0)
		l.Bind("10.0.0.2:7", anna+2)
		l.Linked(anna+2, true)
		expect(false, false, "one address has not answered")
		l.Bind("10.0.0.1:7", anna)
		expect(true, true, "all of IPv4 has answered")
		l.Linked(anna+2, false)
		expect(true, false, "the other has no link")
		name = "unborn.example:7"
		expect(false, false, "a name without an address")
		end(l)
	})
}
