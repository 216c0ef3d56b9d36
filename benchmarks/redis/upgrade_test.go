// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memlimit"
	"lateral/internal/testutil/release"
)

// A rolling upgrade from the latest release, with hosts at their memory limit and unchanged settings, does not lower
// the dataset limit. No key is lost, except through evictions: by the old release, or by the new build to free the
// additional memory that each key needs (see release.Roots).
func TestUpgradeOfFullHosts(t *testing.T) {
	lab.Long(t)
	execute(t, &upgradeCheck{largeCheck{t: t}})
}

type upgradeCheck struct{ largeCheck }

func (j *upgradeCheck) Measure(r *harness.Run) error {
	if err := j.open(r); err != nil {
		return err
	}
	for _, run := range []largeRun{{"volatile-lru", 64, 1, ""}, {"noeviction", 128, 1, "cgroup"}, {"volatile-lru", 256, 1, "cgroup"}, {"volatile-lru", 256, 1, "ulimit"}} {
		j.t.Run(run.String(), func(t *testing.T) { j.upgrade(t, run) })
	}
	return nil
}

func (j *upgradeCheck) upgrade(t *testing.T, run largeRun) {
	f, err := j.startCache(product{name: "the release", program: release.Latest().Program(t)}, run)
	if errors.Is(err, memlimit.ErrUnavailable) {
		lab.Missing(t, err.Error())
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(f.explain(err))
		}
	}
	f.fill()
	check(f.settle())
	room := f.hosts[0].info("memory", "lateral_dataset_limit")
	f.program = j.lateral.program
	replace := func(h *host) {
		check(syscall.Kill(h.process.PID, syscall.SIGTERM))
		check(h.process.Wait())
		check(f.launch(h))
		check(f.await("the upgrade", func() bool { return f.operate(h, "ready") == nil && h.info("replication", "connected_slaves") == 1 }))
	}
	// While the old release is the primary, it may keep evicting to relieve its garbage collector.
	// Compare the sum of stored and evicted keys.
	f.c.close()
	replace(f.hosts[1])
	before := countKeys(f.hosts[1])
	replace(f.hosts[0])
	var after keyCount
	check(f.await("the same number of keys on both hosts", func() bool { // the new primary may still be evicting
		after = countKeys(f.hosts[1])
		return countKeys(f.hosts[0]).held == after.held
	}))
	if before.held < f.written/2 || after.held+after.evicted != before.held+before.evicted {
		t.Errorf("wrote %d keys; counts were %+v before the primary's upgrade, and %+v after it; want no loss", f.written, before, after)
	}
	check(f.operate(f.hosts[0], "verify"))
	allowed := 0
	if run.evicts() && !release.Latest().Has(release.Roots) {
		const rootBytes = 10 // per key, as docs/reference/upgrade.md states
		allowed = before.held * rootBytes / len(pageKey(0)+pageValue(0))
	}
	// Under a ulimit, a host evicts keys to make up for a few MiB of buffers and fragmentation,
	// once it has measured them for ten seconds. A slow machine takes that long to get here.
	if run.bound == "ulimit" {
		const overheadPart = 32
		allowed += run.mib << 20 / overheadPart / len(pageKey(0)+pageValue(0))
	}
	for _, h := range f.hosts {
		stats, err := f.command(h, []string{"stats", "--json", "--runtime-dir", h.runDir()}).Output()
		check(err)
		match := ownEvictions.FindSubmatch(stats)
		if match == nil {
			t.Fatalf("%s: the stats have no count of evictions: %s", h.name, stats)
		}
		if evicted, _ := strconv.Atoi(string(match[1])); evicted > allowed {
			t.Errorf("%s has evicted %d of %d keys, want at most %d", h.name, evicted, before.held, allowed)
		}
		if limit := h.info("memory", "lateral_dataset_limit"); limit < room {
			t.Errorf("%s: dataset limit = %d bytes, want at least %d", h.name, limit, room)
		}
	}
}

// ownEvictions matches the evictions in the JSON of a cache.MemoryStatus. That counter excludes
// evictions replicated from another host.
var ownEvictions = regexp.MustCompile(`"evictions": *(\d+),\s*"session_evictions"`)

type keyCount struct{ held, evicted int }

// countKeys returns the number of keys in database 0 and the number of evicted keys, or zeros if INFO fails.
func countKeys(h *host) (n keyCount) {
	info, _ := h.do("INFO")
	fmt.Sscanf(info.Field("db0"), "keys=%d", &n.held)
	fmt.Sscan(info.Field("evicted_keys"), &n.evicted)
	return n
}
