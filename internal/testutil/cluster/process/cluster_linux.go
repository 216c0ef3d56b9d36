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

// Options describe how a cluster differs from the default setup in the README.
type Options struct {
	Program     string // the path of the lateral binary; "" uses program.Build
	Hosts       int    // the number of hosts; 0 means 2
	NoMulticast bool
	Flags, Env  []string // of lateral run, on every host
	// Clocks enables Host.SetClock. It requires the default Program, and slows the service down.
	Clocks bool

	// Setup, if set, prepares a host for its first start instead of "lateral invite" and "lateral
	// join".
	Setup func(h *Host)
}

// A Cluster is a set of hosts on one network. Only the test's goroutine may call its methods.
type Cluster struct {
	*lab.Lab
	T     testing.TB
	Hosts []*Host

	options    Options
	invitation string
	sqlMachine *lab.Host // nil without a SQL witness
}

// New creates the network and the hosts, but does not configure or start any service.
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

// Start creates, configures and starts a cluster. It returns when all hosts are ready and agree on
// the primary.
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

// AddWitness connects one more host and configures it with "lateral join --witness". It does not
// start the service.
func (c *Cluster) AddWitness() *Host {
	c.T.Helper()
	h := c.wrapHost(c.Lab.AddHost())
	h.Witness = true
	h.Type(strings.TrimSpace(c.invitation) + " --witness")
	return h
}

// AddLightHost connects one more host and configures it with "lateral join --light". It does not start
// the service.
func (c *Cluster) AddLightHost() *Host {
	c.T.Helper()
	h := c.wrapHost(c.Lab.AddHost())
	h.Type(strings.TrimSpace(c.invitation) + " --light")
	return h
}

// Copies returns the hosts that hold data, that is, all hosts except witnesses.
func (c *Cluster) Copies() []*Host {
	return slices.DeleteFunc(slices.Clone(c.Hosts), func(h *Host) bool { return h.Witness })
}

// Others returns all hosts except h.
func (c *Cluster) Others(h *Host) []*Host {
	return slices.DeleteFunc(slices.Clone(c.Hosts), func(other *Host) bool { return other == h })
}

func (c *Cluster) wrapHost(machine *lab.Host) *Host {
	h := &Host{Host: machine, T: c.T, Program: c.options.Program, Flags: slices.Clone(c.options.Flags), Env: slices.Clone(c.options.Env), service: "lateral"}
	if c.options.Clocks {
		h.SetClock(0)
		h.Env = append(h.Env, program.ClockFile+"="+h.Path("clock"))
	}
	c.Hosts = append(c.Hosts, h)
	return h
}

// setUp configures a host. Unless Options.Setup is set, the first host creates the invitation and
// later hosts join with it.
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

// RenewInvitation makes later hosts join with an invitation from h, as they must after a rotation of the secret.
func (c *Cluster) RenewInvitation(h *Host) {
	c.T.Helper()
	c.invitation = h.Invite()
}

// AwaitMesh waits until all hosts are linked and ready.
func (c *Cluster) AwaitMesh() {
	c.T.Helper()
	for _, h := range c.Hosts {
		h.Lateral("mesh", "--wait", "1m", "--nodes", strconv.Itoa(len(c.Hosts)))
		h.Lateral("ready", "--wait", "1m")
	}
}

// AwaitPrimary waits until all hosts are linked, are ready and agree on the primary, and returns
// the primary.
func (c *Cluster) AwaitPrimary() *Host {
	c.T.Helper()
	c.AwaitMesh()
	return c.AwaitPrimaryOf(c.Hosts...)
}

// AwaitPrimaryOf waits until the given hosts agree that one of them is the primary, and returns the
// primary.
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

// After returns the host that follows h in Hosts, skipping witnesses and wrapping around at the
// end. Tests call After(primary) to get a replica.
func (c *Cluster) After(h *Host) *Host {
	copies := c.Copies()
	return copies[(slices.Index(copies, h)+1)%len(copies)]
}

// Partition drops all packets between two hosts, until Heal.
func (c *Cluster) Partition(a, b *Host) { c.Lab.Partition(a.Host, b.Host) }

// otherMachines returns the machines of all hosts except h, and the SQL witness's machine.
func (c *Cluster) otherMachines(h *Host) (machines []*lab.Host) {
	for _, other := range c.Others(h) {
		machines = append(machines, other.Host)
	}
	if c.sqlMachine != nil {
		machines = append(machines, c.sqlMachine)
	}
	return machines
}

// Isolate drops all packets between h and every other host, until Heal.
func (c *Cluster) Isolate(h *Host) {
	for _, other := range c.otherMachines(h) {
		c.Lab.Partition(h.Host, other)
	}
}

// Reject makes h's firewall answer TCP packets from every other host with RST, until Heal.
func (c *Cluster) Reject(h *Host) {
	for _, other := range c.otherMachines(h) {
		c.Reset(other, h.Host)
	}
}

// Block drops the packets that one host sends to another, until Heal.
func (c *Cluster) Block(from, to *Host) { c.Lab.Block(from.Host, to.Host) }
