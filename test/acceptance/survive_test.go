// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// client returns a client for the control socket of a host's groupware service.
func (s *site) client(h *lab.Host) *web.Client {
	c := web.NewClient("groupware", filepath.Join(s.runtimeDir(h), "groupware.sock"))
	s.t.Cleanup(c.Close)
	return c
}

// With Acks=2, every acknowledged session write survives when two of four services are killed at once
// under load.
func TestAckedSessionsSurvive(t *testing.T) {
	s := newSite(t, lab.Options{Hosts: 4})
	s.edit = func(_, text string) string {
		return text + "\njcs.region.SessionCache.cacheattributes.Acks=2\njcs.region.SessionCache.cacheattributes.AckTimeout=30s\n"
	}
	var procs []*lab.Proc
	for _, h := range s.Hosts {
		procs = append(procs, s.run(h, "groupware"))
	}
	s.complete(4, 12)

	ctx, stop := context.WithCancel(t.Context())
	var mu sync.Mutex
	acked, begun := map[string]int{}, map[string]int{}
	var writers sync.WaitGroup
	for i := range 12 {
		c, key := s.client(s.Hosts[i%4]), fmt.Sprint("s", i)
		writers.Go(func() {
			for n := 1; ctx.Err() == nil; n++ {
				mu.Lock()
				begun[key] = n
				mu.Unlock()
				_, err := c.Do(ctx, cache.Command{Op: cache.Put, Region: "SessionCache", Key: key, Value: cache.Value{Bytes: fmt.Sprint(n)}})
				if err != nil {
					return // killed, or too few are left
				}
				mu.Lock()
				acked[key] = n
				mu.Unlock()
			}
		})
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		mu.Lock()
		defer mu.Unlock()
		if len(acked) < 12 || slices.Min(slices.Collect(maps.Values(acked))) < 50 {
			return fmt.Errorf("want 50 acknowledged writes of each of 12 writers: %v", acked)
		}
		return nil
	})
	mu.Lock()
	before := map[string]int{}
	for key, n := range acked {
		before[key] = n
	}
	for _, p := range procs[:2] {
		p.Signal(syscall.SIGKILL)
	}
	mu.Unlock()
	stop()
	writers.Wait()
	writes := 0
	for _, h := range s.Hosts[2:] {
		c := s.client(h)
		lab.Eventually(t, lab.MaxWait, func() error {
			writes = 0
			for key, n := range before {
				rep, err := c.Do(t.Context(), cache.Command{Op: cache.Get, Region: "SessionCache", Key: key})
				if err != nil {
					return err
				}
				if has, _ := strconv.Atoi(rep.Element.Value.Bytes); !rep.Found || has < n || has > begun[key] {
					return fmt.Errorf("%s has %q as %s, of which %d was acknowledged and %d begun", h.Name, rep.Element.Value.Bytes, key, n, begun[key])
				}
				writes += n
			}
			return nil
		})
	}
	t.Logf("%d acknowledged writes of %d sessions", writes, len(before))
}
