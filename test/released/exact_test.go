// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"os"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
	"lateral/internal/testutil/release"
)

// takeLock takes a lock for "owner" and returns its fencing token. An attempt with an unknown outcome
// is safe to retry, because only the holder gets a token.
func takeLock(t *testing.T, n *node, key string) (fence int64) {
	t.Helper()
	client := n.resp[exact]
	lab.Eventually(t, lab.MaxWait, func() error {
		err := client.SetNX(t.Context(), key, "owner", day).Err()
		if err != nil {
			return err
		}
		fence, err = client.Do(t.Context(), "LATERAL.FENCE", key, "owner").Int64()
		return err
	})
	return fence
}

const exactRegion = `jcs.region.Exact=LTCP
jcs.region.Exact.cacheattributes.Mode=exact
jcs.region.Exact.cacheattributes.Persist=true
jcs.region.Exact.cacheattributes.RespMap=6
`

// An exact region keeps its keys and locks, and its fencing tokens keep growing, while its hosts are
// upgraded and rolled back one at a time.
func TestUpgradeOfExactRegion(t *testing.T) {
	lab.Long(t)
	old := build{release.Latest().Name, release.Latest().Program(t)}
	current := build{"current", program.Build(t)}
	var hosts []*node
	for _, h := range process.New(t, process.Options{Program: old.path, Hosts: 2}).Hosts {
		h.UseFile("s", "cache.ccf", "--host", h.Name)
		hosts = append(hosts, &node{Host: h, build: old})
	}
	first, second := hosts[0], hosts[1]
	invitation := first.enter("", "invite")
	second.enter("", "join", invitation)
	first.awaitOutput("", "config", "set", "requirepass", password)
	for _, n := range hosts {
		written, err := os.ReadFile(n.Path("cache.ccf"))
		if err != nil {
			t.Fatal(err)
		}
		n.Write("cache.ccf", string(written)+exactRegion)
		n.Stop()
	}
	for _, n := range hosts {
		n.start(old)
	}
	awaitBoth := func() {
		for _, n := range hosts {
			n.AwaitReady()
			n.awaitOutput("", "mesh", "--wait", "5s", "--nodes", "2")
		}
	}
	awaitBoth()
	ledgers := []*ledger{newLedger(t, database0, samples), newLedger(t, exact, samples)}
	for _, l := range ledgers {
		l.write(second)
	}
	locks, fence := []string{"lock"}, takeLock(t, second, "lock")
	for i, step := range []struct {
		host  *node
		build build
	}{{second, current}, {first, current}, {first, old}, {second, old}} {
		step.host.checkNothingRefused()
		step.host.Stop()
		step.host.start(step.build)
		awaitBoth()
		for _, n := range hosts {
			for _, key := range locks {
				awaitAnswer(t, target{n, exact, key}, "0 | owner", command("SETNX", "rival"), command("GET"))
			}
			for _, l := range ledgers {
				l.check(n)
			}
		}
		locks = append(locks, fmt.Sprint("lock", i))
		next := takeLock(t, step.host, locks[i+1])
		if next <= fence {
			t.Errorf("the token after the restart of %s = %d, want more than %d", step.host, next, fence)
		}
		fence = next
	}
}
