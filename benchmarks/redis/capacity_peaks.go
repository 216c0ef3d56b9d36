// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"lateral/benchmarks/internal/harness"
)

// checkPeak notes the peak of some processes, and a miss if it is more than a tenth above the limit.
func (j *capacityJob) checkPeak(what string, processes harness.Group) {
	peak := peakMiB(processes)
	j.peaks = append(j.peaks, []string{what, harness.Fixed(peak, 0)})
	if peak > j.mostMiB() {
		j.misses = append(j.misses, fmt.Errorf("%s passes the limit, with %.0f MiB", what, peak))
	}
}

func (j *capacityJob) checkRestart(t *tank, data string) error {
	h := t.hosts[1]
	h.process.Kill()
	if err := t.launch(h); err != nil {
		return err
	}
	err := t.await("the restart", func() bool { return t.operate(h, "ready") == nil }) // a host serves before it has read its files
	restarted := harness.Group{h.process}
	j.checkPeak(fmt.Sprintf("%s: a restart in %s of CPU", data, harness.Time(restarted.CPU())), restarted)
	return err
}

func (j *capacityJob) peaksOfLargeKey(t *tank) error {
	primary, replica := t.hosts[0], t.hosts[1]
	setField := func(i int, fill string) []string {
		return []string{"HSET", "k", paddedKey(i), strings.Repeat(fill, 200)}
	}
	n := t.fill(0, func(i int) []string { return setField(i, "x") })
	dump := filepath.Join(replica.dir, "dump.rdb")
	defer os.Remove(dump)
	if err := errors.Join(t.c.err, t.operate(replica, "backup", dump), t.operate(replica, "import", "--flush", "--yes", dump)); err != nil {
		return err
	}
	j.checkPeak("one hash: an import", t.processes())

	for end := n - n/4; n > end; n -= batch {
		t.c.pipe(n-batch, func(i int) []string { return []string{"HDEL", "k", paddedKey(i)} })
	}
	t.c.do("BGSAVE")
	for written := 0; t.c.err == nil && primary.isSaving(); written += batch {
		t.c.pipe(written, func(i int) []string { return setField(scatter(i, n), "y") })
	}
	j.checkPeak("one hash: a backup while it is rewritten", t.processes())
	return j.checkRestart(t, "one hash")
}

func (j *capacityJob) peaksOfSmallKeys(t *tank) error {
	primary := t.hosts[0]
	n := t.fill(0, func(i int) []string { return setString(i, 200) })
	for end := n - n/100; n > end; n -= batch { // a full host refuses overwrites, too
		t.c.pipe(n-batch, unlinkKey)
	}
	written := 0
	during := func(what string, done func() bool) {
		for deadline := time.Now().Add(10 * time.Minute); t.c.err == nil && !done(); {
			for range 20 {
				t.c.pipe(written, func(i int) []string { return setString(scatter(i, n), 200) })
				written += batch
			}
			if time.Now().After(deadline) {
				t.c.fail("%s does not end", what)
			}
		}
		j.checkPeak("small keys: "+what, t.processes())
	}
	during("writing", func() bool { return true })
	t.c.do("BGSAVE")
	during("a backup", func() bool { return !primary.isSaving() })
	if err := primary.checkBackup(); err != nil {
		return err
	}
	before := primary.snapshots()
	during("a snapshot", func() bool { return primary.snapshots() > before })
	if err := t.addHost(); err != nil {
		return err
	}
	during("a full sync", func() bool { return t.operate(t.hosts[2], "ready") == nil })
	return j.checkFlush(t, n)
}

// checkFlush requires that a flush gives back half of the limit.
func (j *capacityJob) checkFlush(t *tank, keys int) error {
	began := time.Now()
	t.c.do("FLUSHALL ASYNC")
	took := time.Since(began)
	err := t.processes().Await("the release of memory after a flush", time.Minute, func() bool { return t.resident() <= int64(j.mib)<<20/2 })
	what := fmt.Sprintf("small keys: resident %s after a flush of %d, which took %s", harness.Time(time.Since(began)), keys, harness.Time(took))
	j.peaks = append(j.peaks, []string{what, fmt.Sprint(t.resident() >> 20)})
	return err
}
