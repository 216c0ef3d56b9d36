// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"lateral/ccf"
	"lateral/internal/invitation"
	"lateral/internal/persist"
)

// Plans for the cluster that lateral invite and lateral join make. Host 1 has invited the others.

const defaultFlavour = "default"

const (
	// defaultMemory stands for the limit that a service derives from the host's RAM.
	defaultMemory = 4 << 30
	// maxLead bounds how far the readings of a clock advance it beyond the virtual time.
	maxLead = 5 * time.Millisecond
	// maxSkew bounds how far the clock of a host is ahead.
	maxSkew = 30 * time.Millisecond
)

func (p *Plan) isDefault() bool { return p.Flavour == defaultFlavour }

func (p *Plan) hasStateDir() bool { return p.persists() || p.isDefault() }

// defaultAddr is reserved for documentation, because an invited node skips the addresses of the real machine.
func defaultAddr(host int) netip.Addr { return netip.AddrFrom4([4]byte{198, 51, 100, byte(host)}) }

var defaultInvitation = invitation.New("sim", []string{netip.AddrPortFrom(defaultAddr(1), invitation.DefaultPort).String()})

// DefaultConfig returns the settings of the host that has invited, or of one that has joined, with the
// databases 0 and 1. A test of package cli compares them with what the commands and lateral run make.
func DefaultConfig(joined bool) (*ccf.Config, error) {
	v := defaultInvitation
	if !joined {
		v.Addresses = nil
	}
	c, err := ccf.Options{Overrides: v.Overrides()}.Parse(ccf.Source{Name: "cache.ccf", Data: []byte(invitation.Regions)})
	if err != nil {
		return nil, err
	}
	first, second := c.DatabaseRegion(), c.DatabaseRegion()
	first.Name, second.Name = ccf.DatabasePrefix+"0", ccf.DatabasePrefix+"1"
	c.Regions, c.OnDemand = []ccf.Region{first}, []ccf.Region{second}
	c.Databases = []ccf.Database{{Name: "0", Region: first.Name}, {Name: "1", Region: second.Name}}
	return c, nil
}

// ticking returns a clock that advances with each reading. Virtual time stands still while a command
// computes, so without it no TTL could end within a script.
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

// clockError is by how much a node's time in milliseconds may be ahead of the virtual time.
func (p *Plan) clockError() time.Duration {
	most := time.Millisecond
	if p.Set.Tick > 0 {
		most += maxLead
	}
	if slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Verb == "skew" }) {
		most += maxSkew
	}
	return most
}

// defaultCluster has only the troubles through which clients cannot tell the cluster from one Redis server.
func (m *maker) defaultCluster() {
	m.startHosts(Settings{
		Regions:   []string{ccf.DatabasePrefix + "0", ccf.DatabasePrefix + "1"},
		Sync:      []time.Duration{0, 2 * time.Millisecond, 20 * time.Millisecond}[m.IntN(3)],
		Tick:      []time.Duration{0, 20 * time.Microsecond, 200 * time.Microsecond}[m.IntN(3)],
		Multicast: m.chance(50),
		Sweeps:    m.chance(10),
	}, 2+m.pick(85, 15))
	if m.chance(25) {
		m.add(0, "skew", m.node(), m.roughly(0, maxSkew))
	}
	m.span += m.between(0, time.Second)
	breaks := m.chance(50)
	for range m.pick(15, 45, 30, 10) {
		m.advance(m.orderedTrouble(breaks, !breaks))
	}
	if m.chance(10) {
		m.add(m.time(), "ballast")
	}
	if m.chance(30) {
		m.span += 300 * time.Millisecond // the last trouble has found its host by then
		gap := m.roughly(0, time.Second)
		m.add(m.span, "outage", []string{"stop", "exit", "crash"}[m.IntN(3)], m.roughly(0, 100*time.Millisecond), gap)
		m.span += persist.MaxBehind + gap + loadTime
	}
	m.span += 1500 * time.Millisecond
}

// outage ends all hosts, so that the data has to come from their files. A crash may take the writes of the last
// second, so clients pause before one, and nothing may be lost. Flavour power-ordered crashes under load.
func (c *cluster) outage(how string, apart, gap time.Duration) {
	for !c.allServe() || c.isTroubled() {
		if c.now() > c.p.End {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	lives := c.alive()
	ending := time.Duration(len(lives)) * apart
	if how != "stop" {
		wait := usualWrite + persist.MaxBehind
		c.ordered.quiet.Store(int64(c.now() + wait + ending + time.Millisecond))
		time.Sleep(wait)
	}
	c.note("outage by " + how)
	c.noteTrouble(ending+gap+loadTime+pauseForCrash, trouble{pause: pauseForCrash})
	random := c.power.random
	for _, i := range random.Perm(len(lives)) {
		lives[i].leaving.Store(true)
		c.endService(lives[i], how)
		time.Sleep(apart)
	}
	time.Sleep(gap)
	for _, i := range random.Perm(len(lives)) {
		<-lives[i].gone
		if err := c.start(lives[i].host); err != nil {
			c.breaks("start %d: %v", lives[i].host, err)
		}
		time.Sleep(apart)
	}
}

func (c *cluster) allServe() bool {
	serving := slices.DeleteFunc(c.alive(), func(l *life) bool { return l.leaving.Load() || l.node.Ready() != nil })
	return len(serving) == c.p.Nodes
}

func (c *cluster) isTroubled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.ordered.troubles, func(t trouble) bool { return t.to > c.now() })
}
