// SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
)

// Options say how a cluster differs from that of the README.
type Options struct {
	Program     string // the path of lateral; "" is that of program.Build
	Hosts       int    // 0 is 2
	NoMulticast bool
	Clocks      bool // SetClock works, which needs the default Program and makes it slower

	// Setup prepares a host for its first start, in place of lateral invite and lateral join.
	Setup func(h *Host)
}

// A Cluster is hosts on one network. Its methods belong to the goroutine of the test.
type Cluster struct {
	*lab.Lab
	T     testing.TB
	Hosts []*Host

	options    Options
	invitation string
}

// New returns hosts that are not set up, and on which nothing runs.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	network := lab.New(t, lab.Options{Hosts: o.Hosts, Route: netip.MustParsePrefix("224.0.0.0/4"), NoRoute: o.NoMulticast})
	if o.Program == "" {
		o.Program = program.Build(t)
	}
	c := &Cluster{Lab: network, T: t, options: o}
	for _, machine := range network.Hosts {
		c.wrapHost(machine)
	}
	return c
}

// Start returns a cluster whose hosts are ready and agree on the primary.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := New(t, o)
	for _, h := range c.Hosts {
		c.setUp(h)
		h.Boot()
	}
	c.AwaitPrimary()
	return c
}

// AddHost connects and sets up one more host, but does not start its service.
func (c *Cluster) AddHost() *Host {
	c.T.Helper()
	h := c.wrapHost(c.Lab.AddHost())
	c.setUp(h)
	return h
}

// AddWitness is AddHost with lateral join --witness.
func (c *Cluster) AddWitness() *Host {
	c.T.Helper()
	h := c.wrapHost(c.Lab.AddHost())
	h.Witness = true
	h.Type(strings.TrimSpace(c.invitation) + " --witness")
	return h
}

// Copies returns the hosts that are no witnesses.
func (c *Cluster) Copies() []*Host {
	return slices.DeleteFunc(slices.Clone(c.Hosts), func(h *Host) bool { return h.Witness })
}

// Others returns all hosts but one.
func (c *Cluster) Others(h *Host) []*Host {
	return slices.DeleteFunc(slices.Clone(c.Hosts), func(other *Host) bool { return other == h })
}

func (c *Cluster) wrapHost(machine *lab.Host) *Host {
	h := &Host{Host: machine, T: c.T, Program: c.options.Program, service: "lateral"}
	if c.options.Clocks {
		h.SetClock(0)
		h.Env = append(h.Env, program.ClockFile+"="+h.Path("clock"))
	}
	c.Hosts = append(c.Hosts, h)
	return h
}

func (c *Cluster) setUp(h *Host) {
	c.T.Helper()
	switch {
	case c.options.Setup != nil:
		c.options.Setup(h)
	case c.invitation == "":
		c.invitation = h.Invite()
	default:
		h.Type(c.invitation)
	}
}

// AwaitMesh waits until all hosts are linked and ready.
func (c *Cluster) AwaitMesh() {
	c.T.Helper()
	for _, h := range c.Hosts {
		h.Lateral("mesh", "--wait", "1m", "--nodes", strconv.Itoa(len(c.Hosts)))
		h.Lateral("ready", "--wait", "1m")
	}
}

// AwaitPrimary waits until all hosts are linked and ready and name the same primary, and returns it.
func (c *Cluster) AwaitPrimary() *Host {
	c.T.Helper()
	c.AwaitMesh()
	return c.AwaitPrimaryOf(c.Hosts...)
}

// AwaitPrimaryOf waits until some hosts name the same one of them as the primary, and returns it.
func (c *Cluster) AwaitPrimaryOf(hosts ...*Host) (primary *Host) {
	c.T.Helper()
	lab.Eventually(c.T, lab.MaxWait, func() error {
		var names []string
		for _, h := range hosts {
			name, _, _ := strings.Cut(h.Replication().Primary, "/")
			names = append(names, name)
		}
		i := slices.IndexFunc(hosts, func(h *Host) bool { return h.Name == names[0] })
		if i < 0 || slices.Min(names) != slices.Max(names) {
			return fmt.Errorf("the hosts name the primaries %q", names)
		}
		primary = hosts[i]
		return nil
	})
	return primary
}

// After returns the next copy in a ring. That after the primary is a follower.
func (c *Cluster) After(h *Host) *Host {
	copies := c.Copies()
	return copies[(slices.Index(copies, h)+1)%len(copies)]
}

// Partition drops all packets between two hosts, until Heal.
func (c *Cluster) Partition(a, b *Host) { c.Lab.Partition(a.Host, b.Host) }

// Isolate drops all packets between a host and the others, until Heal.
func (c *Cluster) Isolate(h *Host) {
	for _, other := range c.Others(h) {
		c.Partition(h, other)
	}
}

// Reject has the firewall of a host answer the others with RST, until Heal.
func (c *Cluster) Reject(h *Host) {
	for _, other := range c.Others(h) {
		c.Reset(other.Host, h.Host)
	}
}

// Block drops the packets of one direction, until Heal.
func (c *Cluster) Block(from, to *Host) { c.Lab.Block(from.Host, to.Host) }
