// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/lab"
)

// A region that keeps evicting is reported, with the setting to raise.
func TestSustainedEviction(t *testing.T) {
	t.Parallel()
	h := lab.New(t, lab.Options{Hosts: 1}).Hosts[0]
	file, dir := filepath.Join(h.Dir, "cache.ccf"), filepath.Join(h.Dir, "run")
	must(t, os.WriteFile(file, []byte("jcs.region.R.cacheattributes.Mode=replicate\njcs.region.R.cacheattributes.MaxObjects=1\n"), 0o600))
	h.Start("lateral", "run", "--service", "s", "--config", file, "--runtime-dir", dir).WaitLine("msg=started", time.Minute)
	c := web.NewClient("s", filepath.Join(dir, "s.sock"))
	t.Cleanup(c.Close)
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	writer.Go(func() { // keep writing while the doctor runs, so that keys are evicted in every second
		ctx, tick := t.Context(), time.Tick(100*time.Millisecond)
		for key := 0; ctx.Err() == nil; key++ {
			if _, err := c.Do(ctx, cache.Command{Op: cache.Put, Region: "R", Key: fmt.Sprint(key), Value: cache.Value{Bytes: "v"}}); err != nil && ctx.Err() == nil {
				t.Errorf("put: %v", err)
				return
			}
			<-tick
		}
	})
	lab.Eventually(t, 2*time.Minute, func() error {
		st, err := c.Cluster(t.Context()) // far cheaper to poll than the doctor
		if err != nil || !slices.ContainsFunc(st.Warnings, func(p health.Problem) bool { return p.Lasted >= 10*time.Second }) {
			return errors.Join(err, fmt.Errorf("warnings = %+v, want one that has lasted 10 s", st.Warnings))
		}
		out, _ := h.Command("lateral", "doctor", "--runtime-dir", dir).CombinedOutput()
		if said := strings.Join(strings.Fields(string(out)), " "); !strings.Contains(said, "health region R is evicting") || !strings.Contains(said, "raise MaxObjects") {
			return errors.New(string(out))
		}
		return nil
	})
}

// The doctor reports a service that refuses writes for lack of memory, until keys are removed.
func TestFullMemory(t *testing.T) {
	t.Parallel()
	h := lab.New(t, lab.Options{Hosts: 1}).Hosts[0]
	file, dir := filepath.Join(h.Dir, "cache.ccf"), filepath.Join(h.Dir, "run")
	must(t, os.WriteFile(file, []byte("jcs.region.Jobs.cacheattributes.Mode=local\n"), 0o600))
	h.Start("lateral", "run", "--service", "s", "--config", file, "--runtime-dir", dir, "--maxmemory", "32M").WaitLine("msg=started", time.Minute)
	c := web.NewClient("s", filepath.Join(dir, "s.sock"))
	t.Cleanup(c.Close)
	value := cache.Value{Bytes: strings.Repeat("v", 100<<10)}
	key := 0
	fill := func() {
		for ; key < 1000; key++ {
			_, err := c.Do(t.Context(), cache.Command{Op: cache.Put, Region: "Jobs", Key: fmt.Sprint(key), Value: value})
			if err != nil {
				return
			}
		}
		t.Fatal("100 MB were stored with --maxmemory 32M, want a refused write")
	}
	says := func(parts ...string) func() error {
		return func() error {
			out, _ := h.Command("lateral", "doctor", "--runtime-dir", dir).CombinedOutput()
			said := strings.Join(strings.Fields(string(out)), " ")
			if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(said, part) }) {
				return errors.New(string(out))
			}
			return nil
		}
	}
	lab.Eventually(t, time.Minute, func() error {
		fill() // refill, because the reserve for heap fragmentation can shrink
		return says("/s: memory is full and nothing can be evicted", "most of it is in Jobs", "delete keys")()
	})
	_, err := c.Do(t.Context(), cache.Command{Op: cache.RemoveAll, Region: "Jobs"})
	must(t, err)
	lab.Eventually(t, 2*time.Minute, says("memory s: data takes"))
}
