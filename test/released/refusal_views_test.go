// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// These tests cover releases that agree on a host list (release.Views) but are too old to replicate databases with the current build.
// Such a host stays in the host list, and takes over from peers that do not respond.

// hasty holds ccf lines that let either host of a pair take over after four seconds.
const hasty = `jcs.auxiliary.LTCP.attributes.TakeoverAfter=4s
jcs.auxiliary.LTCP.attributes.MaxClockSkew=0
`

// newHastyPair starts two hosts of a release with a short TakeoverAfter, and stores one key on both
// disks.
func newHastyPair(t *testing.T, p pair) *cluster {
	c := newCluster(t, layout{hosts: 2, regions: databases, invited: true, timeouts: hasty})
	for _, n := range c.nodes {
		c.add(n, p.old)
		n.AwaitReady()
	}
	c.awaitView()
	must(t, c.nodes[0].probe(), command("SET", "before"))
	for _, n := range c.nodes {
		awaitAnswer(t, n.probe(), "before", command("GET"))
		n.awaitDisk()
	}
	return c
}

func (n *node) probe() target { return target{n, database0.name, "probe"} }

func (n *node) replace(b build) {
	n.T.Helper()
	n.Stop()
	n.start(b)
}

// checkServesNothing checks that GET and SET fail with LOADING. The two commands block for longer than
// the TakeoverAfter in hasty.
func (n *node) checkServesNothing() {
	n.T.Helper()
	for _, a := range []action{command("GET"), command("SET", "forked")} {
		reply, err := a(n.probe())
		if !strings.Contains(fmt.Sprint(err), "LOADING") {
			n.T.Fatalf("%s answers %q, %v, want LOADING", n, reply, err)
		}
	}
}

// An old host that was down during the upgrade serves nothing when it returns, although its files list
// it as in sync.
func TestRefusedHostReturns(t *testing.T) {
	eachRefusedRelease(t, release.Views, func(t *testing.T, p pair) {
		c := newHastyPair(t, p)
		late, staying := c.nodes[0], c.nodes[1]
		late.Proc.Kill()
		staying.awaitPrimary()
		staying.replace(p.current)
		staying.awaitPrimary()
		must(t, staying.probe(), command("SET", "after"))

		late.start(p.old)
		staying.awaitTooOld(late)
		late.checkServesNothing()
		late.awaitFailure("status", "lacks the latest writes")
		late.replace(releasedBuild(t, p.Successors()[0]))
		c.awaitView()
		awaitAnswer(t, late.probe(), "after", command("GET"))
	})
}

// If one host is upgraded after both crashed, either could take over. Only the old host does, and the
// upgraded host waits.
func TestRefusedHostKeepsServing(t *testing.T) {
	eachRefusedRelease(t, release.Views, func(t *testing.T, p pair) {
		c := newHastyPair(t, p)
		early, late := c.nodes[0], c.nodes[1]
		late.Pause() // so that this host does not detect the other's crash
		early.Proc.Kill()
		late.Proc.Kill()
		late.start(p.old)
		early.start(p.current)
		early.awaitTooOld(late)
		early.checkServesNothing()
		late.awaitPrimary()
		for _, name := range late.upgradePath() {
			late.awaitFailure("status", name)
		}
		must(t, late.probe(), command("SET", "after"))
		if out, _ := early.run(p.current, "status"); strings.Contains(out, "lateral takeover") {
			t.Errorf("%s advises a takeover:\n%s", early, out)
		}

		late.replace(p.current)
		c.awaitView()
		awaitAnswer(t, early.probe(), "after", command("GET"))
	})
}

// A witness left on an old release counts as missing. A light host serves local reads only after the
// witness is upgraded too.
func TestRefusedWitness(t *testing.T) {
	eachRefusedRelease(t, release.Views, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 4, regions: databases, invited: true, timeouts: hasty})
		copies, witness, light := c.nodes[:2], c.nodes[2], c.nodes[3]
		c.nodes = c.nodes[:3]
		for _, n := range copies {
			c.add(n, p.old)
			n.AwaitReady()
		}
		c.add(witness, p.old, "--witness")
		c.awaitView()
		must(t, copies[0].probe(), command("SET", "before"))
		c.add(light, p.current, "--light")
		light.awaitTooOld(copies[0])

		witness.Stop()
		for _, n := range copies {
			n.Stop()
		}
		witness.start(p.old)
		for _, n := range copies {
			n.start(p.current)
		}
		copies[0].awaitTooOld(witness)
		awaitAnswer(t, light.probe(), "before", command("GET"))
		if light.Replication().Light.Leased {
			t.Errorf("%s has a lease beside %s", light, witness)
		}
		for _, h := range copies[0].Replication().Hosts {
			if h.Witness && h.State != cache.HostMissing {
				t.Errorf("the state of %s is %s, want missing", witness, h.State)
			}
		}
		witness.replace(p.current)
		light.awaitLocalRead(t, "before")
	})
}

// awaitLocalRead waits until a light host answers from its own memory.
func (n *node) awaitLocalRead(t *testing.T, want string) {
	n.T.Helper()
	before := n.Replication().Light.LocalReads
	lab.Eventually(n.T, lab.MaxWait, func() error {
		awaitAnswer(t, n.probe(), want, command("GET"))
		if st := n.Replication().Light; st.LocalReads == before {
			return fmt.Errorf("%s has served no local read: %+v", n, *st)
		}
		return nil
	})
}
