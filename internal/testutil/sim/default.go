// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
)

// This file generates plans for the cluster that lateral invite and lateral join create. Host 1 has
// invited the other hosts.

const defaultFlavour = "default"

const (
	// defaultMemory stands for the limit that a service derives from the host's RAM.
	defaultMemory = 4 << 30
	// maxLead bounds how far a ticking clock may run ahead of virtual time.
	maxLead = 5 * time.Millisecond
	// maxSkew bounds how far the clock of a host is ahead.
	maxSkew = 30 * time.Millisecond
)

func (p *Plan) isDefault() bool {
	return p.Flavour == defaultFlavour || p.Flavour == lightFlavour || p.hasTier() || (p.hasArbiter() && !p.has("OrdA"))
}

// isInvited reports whether the hosts are configured as by lateral invite and lateral join.
func (p *Plan) isInvited() bool { return p.isDefault() || p.isSurvival() }

func (p *Plan) hasStateDir() bool {
	return p.persists() || p.isInvited() || (p.isOrdered() && !p.Set.Stateless)
}

// defaultAddr returns a host's address in a range reserved for documentation. It must differ from
// the real machine's addresses, which an invited node skips.
func defaultAddr(host int) netip.Addr { return netip.AddrFrom4([4]byte{198, 51, 100, byte(host)}) }

var defaultInvitation = invitation.New("sim", []string{netip.AddrPortFrom(defaultAddr(1), invitation.DefaultPort).String()})

// DefaultConfig returns the configuration of the inviting host, or of a joined host, with databases
// 0 and 1. A test in package cli compares it with the configuration that the real commands produce.
func DefaultConfig(joined bool) (*ccf.Config, error) {
	return invitedConfig(defaultInviters(joined), nil)
}

func defaultInviters(joined bool) []string {
	if joined {
		return defaultInvitation.Addresses
	}
	return nil
}

// invitedConfig returns the configuration of a host whose invitation lists the given addresses.
// more holds additional ccf keys.
func invitedConfig(addresses []string, more map[string]string) (*ccf.Config, error) {
	v := defaultInvitation
	v.Addresses = addresses
	keys := v.Overrides()
	maps.Copy(keys, more)
	c, err := ccf.Options{Overrides: keys}.Parse(ccf.Source{Name: "cache.ccf", Data: []byte(invitation.Regions)})
	if err != nil {
		return nil, err
	}
	first, second := c.DatabaseRegion(), c.DatabaseRegion()
	first.Name, second.Name = ccf.DatabasePrefix+"0", ccf.DatabasePrefix+"1"
	first.MaxObjects, second.MaxObjects = c.Default.MaxObjects, c.Default.MaxObjects // a light host's bound
	c.Regions, c.OnDemand = []ccf.Region{first}, []ccf.Region{second}
	c.Databases = []ccf.Database{{Name: "0", Region: first.Name}, {Name: "1", Region: second.Name}}
	return c, nil
}

// ticking returns a clock that advances by tick on each reading. Virtual time does not advance
// while a command computes, so with a plain clock no TTL could expire during a script.
func ticking(clock func() time.Time, tick time.Duration) func() time.Time {
	var mu sync.Mutex
	var last int64
	return func() time.Time {
		mu.Lock()
		defer mu.Unlock()
		now := clock().UnixNano()
		last = min(max(now, last+int64(tick)), now+int64(maxLead))
		return time.Unix(0, last)
	}
}

// clockError returns how far a node's clock, at millisecond precision, may be ahead of virtual
// time.
func (p *Plan) clockError() time.Duration {
	most := time.Millisecond
	if p.Set.Tick > 0 {
		most += maxLead
	}
	if p.does("skew") {
		most += maxSkew
	}
	return most
}

// clockLag returns how far a node's clock may be behind virtual time. A replica with a skewed clock
// adopts the primary's time, which it knows only to within a round trip.
func (p *Plan) clockLag() time.Duration {
	if p.does("skew") {
		return time.Millisecond + 2*maxDelay
	}
	return time.Millisecond
}

func (m *maker) loadTime() time.Duration {
	return []time.Duration{0, 0, 200 * time.Millisecond, 900 * time.Millisecond}[m.IntN(4)]
}

func (m *maker) defaultSettings() Settings {
	return Settings{
		Regions:    []string{ccf.DatabasePrefix + "0", ccf.DatabasePrefix + "1"},
		Sync:       []time.Duration{0, 2 * time.Millisecond, 20 * time.Millisecond}[m.IntN(3)],
		Tick:       []time.Duration{0, 20 * time.Microsecond, 200 * time.Microsecond}[m.IntN(3)],
		Multicast:  m.chance(50),
		Sweeps:     m.chance(10),
		Compares:   m.chance(30),
		Load:       m.loadTime(),
		Functions:  m.p.Seed%2 == 0,
		Redis88:    m.p.Seed%4 < 2,
		Abandons:   m.p.Seed%3 != 0,
		FullMemory: m.chance(20),
		Timeout:    []time.Duration{0, 300 * time.Millisecond, time.Second}[m.pick(50, 25, 25)],
	}
}

func (m *maker) defaultCluster() {
	m.startHosts(m.defaultSettings(), 76, 12, 11, 1)
	if m.chance(25) {
		m.add(0, "skew", m.node(), m.roughly(0, maxSkew))
	}
	m.troubles(m.pick(15, 50, 27, 8), 25)
	if m.chance(10) && !m.p.Set.FullMemory {
		m.add(m.time(), "ballast")
	}
	if m.chance(35) {
		m.finale()
	}
}
