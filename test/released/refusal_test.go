// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// upgradePath returns the releases through which n must be upgraded before it can share ordered
// regions with the current build.
func (n *node) upgradePath() []string {
	i := slices.IndexFunc(release.All, func(r release.Release) bool { return r.Name == n.build.name })
	var names []string
	for _, r := range release.All[i].Successors() {
		names = append(names, r.Name)
	}
	return names
}

// awaitTooOld waits until both the log and a failing lateral status give the upgrade advice for old.
func (n *node) awaitTooOld(old *node) {
	n.T.Helper()
	for _, name := range old.upgradePath() {
		n.Proc.WaitLine(name, lab.MaxWait)
		n.AwaitStatus("the advice to upgrade through "+name, func(st web.ClusterStatus) bool {
			for _, p := range st.Problems {
				if strings.Contains(fmt.Sprint(p.Text, p.Details), old.member()) && strings.Contains(p.Remedy, name) {
					return true
				}
			}
			return false
		})
		n.awaitFailure("status", name)
	}
}

// awaitFailure repeats a command of the node's own build until it fails and prints a text, however that is wrapped.
func (n *node) awaitFailure(name, want string) {
	n.T.Helper()
	lab.Eventually(n.T, lab.MaxWait, func() error {
		out, err := n.run(n.build, name)
		if err == nil {
			return fmt.Errorf("lateral %s at %s succeeds:\n%s", name, n, out)
		}
		if !strings.Contains(strings.Join(strings.Fields(err.Error()), " "), want) {
			return fmt.Errorf("%q is missing: %w", want, err)
		}
		return nil
	})
}

// A node exchanges no database keys with a release that is too old, but still shares cache regions
// with it.
func TestOlderPeerIsRefused(t *testing.T) {
	eachRefusedRelease(t, 0, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 2, regions: []region{database0, plain}})
		current, old := c.nodes[0], c.nodes[1]
		c.network.Partition(current.Host, old.Host)
		current.start(p.current)
		old.start(p.old)
		own := func(n *node, key string) target { return target{n, database0.name, key} }
		for _, n := range c.nodes {
			n.AwaitReady()
			must(t, own(n, "both"), command("SET", n.Name))
			must(t, own(n, n.Name), command("SET", "before"))
		}
		c.network.Heal()
		current.awaitTooOld(old)
		must(t, own(current, "beside"), setTimed) // allowed, because the old peer does not share this database
		must(t, target{current, plain.name, "mark"}, command("SET", "v"))
		lab.Eventually(t, lab.MaxWait, func() error { // list local keys, because the old peer may block its clients
			if len(old.ownKeys(plain)) == 0 {
				return fmt.Errorf("%s lacks the key of the cache region", old)
			}
			return nil
		})

		for n, want := range map[*node][]string{current: {"beside", "both", current.Name}, old: {"both", old.Name}} {
			if got := n.ownKeys(database0); !slices.Equal(got, want) {
				t.Errorf("%s has the keys %q, want %q", n, got, want)
			}
			n.checkNothingRefused()
		}
		awaitAnswer(t, own(current, "both"), current.Name, command("GET"))

		// A node without a persisted host list must not form a new cluster while the old peer is connected, so the peer keeps serving its data.
		current.Stop()
		os.RemoveAll(current.Path("state"))
		current.start(p.current)
		current.awaitTooOld(old)
		awaitAnswer(t, own(old, "both"), old.Name, command("GET"))
		awaitAnswer(t, target{current, plain.name, "mark"}, "v", command("GET"))
		cached := newLedger(t, plain, samplesOf(p.Release))
		for _, n := range c.nodes {
			cached.create(n)
		}
		cached.await(c.nodes...)
		if got := current.ownKeys(database0); len(got) > 0 {
			t.Errorf("%s has taken the keys %q", current, got)
		}
	})
}

// ownKeys returns the sorted keys that a node holds itself.
func (n *node) ownKeys(r region) []string {
	n.T.Helper()
	listed, err := target{node: n, region: r.name}.http(cache.Command{Op: cache.Keys, Origin: cache.LocalOnly})
	if err != nil {
		n.T.Fatalf("%s, keys of %s: %v", n, r.name, err)
	}
	slices.Sort(listed.Keys)
	return listed.Keys
}

// A host that skips a release waits while its old peer keeps serving, so its files become outdated.
// After both stop and are upgraded, those files must not win, even if that host starts first.
func TestStopOfAll(t *testing.T) {
	eachRefusedRelease(t, release.Invitations, func(t *testing.T, p pair) {
		c := newDefaultCluster(t, p.old, p.old)
		early, late := c.nodes[0], c.nodes[1]
		ledgers := databaseLedgers(t, p)
		for _, l := range ledgers {
			l.create(early)
			l.await(c.nodes...)
		}
		early.Stop()
		early.start(p.current)
		early.awaitTooOld(late)
		late.awaitPrimary()
		for _, l := range ledgers {
			l.write(late) // this removes some of the samples
		}

		early.Stop()
		late.Stop()
		early.start(p.current)
		if p.Has(release.Views) {
			early.AwaitCode("host-outdated")
		} else {
			early.awaitFailure("status", late.member())
			early.awaitFailure("status", "lateral takeover")
		}
		late.start(p.current)
		c.awaitView()
		for _, l := range ledgers {
			l.check(late)
			l.await(early)
			l.write(early)
			l.await(late)
		}
	})
}

// Keys in a disk tier survive when all hosts are stopped and upgraded together. Releases without
// Persist have no other data files.
func TestStopOfAllWithDiskTier(t *testing.T) {
	eachRefusedRelease(t, 0, func(t *testing.T, p pair) {
		r := region{logged.name, logged.auxiliaries, append([]string{orderedMode}, logged.settings...)}
		c := newCluster(t, layout{hosts: 2, regions: []region{r}})
		c.startAll(p.old)
		c.awaitMesh()
		l := newLedger(t, r, samplesOf(p.Release))
		l.write(c.nodes[0])
		l.await(c.nodes...)
		for _, n := range c.nodes {
			n.Stop()
		}
		c.startAll(p.current)
		c.awaitView()
		l.await(c.nodes...)
	})
}
