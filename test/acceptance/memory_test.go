// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

const (
	memoryCap = 512 << 20
	pageBytes = 100 << 10
	waiting   = 2000 // jobs
	inUse     = 200  // sessions
)

// The databases that the memory tests use. Sessions must escape eviction because they are few and
// frequently read.
const (
	sessionDB = 0
	pageDB    = 1
	jobDB     = 3
)

// TestMemoryCap writes ten times the memory limit in cache entries to a cluster of three hosts. Jobs and
// active sessions must survive. The limit is RLIMIT_DATA, so a service that exceeds it crashes.
func TestMemoryCap(t *testing.T) {
	lab.SkipUnderRace(t)
	l := lab.New(t, lab.Options{Hosts: 3, Route: netip.MustParsePrefix("224.0.0.0/4")})
	a, b := startCapped(t, l.Hosts[0], memoryCap), startCapped(t, l.Hosts[1], memoryCap)
	a.awaitHosts(2)
	for i := range waiting {
		must(t, a.dbs[jobDB].RPush(t.Context(), "jobs", fmt.Sprintf("%-1000d", i)).Err())
	}
	for i := range inUse {
		must(t, a.dbs[sessionDB].Set(t.Context(), sessionKey(i), sessionValue(sessionKey(i)), time.Hour).Err())
	}

	ctx, stop := context.WithCancel(t.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer stop()
	others.Go(func() { b.useSessions(ctx) })
	others.Go(func() { b.askForLargeReplies(ctx) })
	others.Go(func() { a.publishToSlowSubscribers(ctx) })

	a.flood("first", 3*memoryCap)
	c := startCapped(t, l.Hosts[2], memoryCap)
	a.flood("joining", 3*memoryCap)
	// Cut off a replica. On a busy machine the primary moves, and may be the only host in sync.
	replica, other := b, c
	if a.awaitHosts(3) == b.Name {
		replica, other = c, b
	}
	l.Partition(a.Host, replica.Host)
	l.Partition(other.Host, replica.Host)
	a.flood("cut", 2*memoryCap)
	l.Heal()
	c.flood("healed", 2*memoryCap)
	stop()
	others.Wait()
	a.awaitHosts(3)

	lab.Eventually(t, 2*lab.MaxWait, func() error {
		out, err := a.Command(binary, "verify", "--runtime-dir", a.path("run")).CombinedOutput()
		if err != nil {
			return errors.New(string(out))
		}
		return nil
	})
	for _, s := range []*capped{a, b, c} {
		s.check()
	}
}

// Memory freed by evicting small values can be reused for large values, despite fragmentation.
func TestLargeValuesAfterSmallOnes(t *testing.T) {
	const most = 256 << 20
	l := lab.New(t, lab.Options{Hosts: 1, Route: netip.MustParsePrefix("224.0.0.0/4")})
	s := startCapped(t, l.Hosts[0], most)
	s.awaitHosts(1)
	db, ctx := s.dbs[pageDB], t.Context()
	for batch := range 1000 {
		pipe := db.Pipeline()
		for i := range 1000 {
			pipe.Set(ctx, fmt.Sprint(batch, ":", i), "a value of 24 bytes each", time.Hour)
		}
		_, err := pipe.Exec(ctx)
		must(t, err)
	}
	s.flood("large", 3*most)
	pages, err := db.Keys(ctx, "large*").Result()
	must(t, err)
	t.Logf("the large values have %d MiB", len(pages)*pageBytes>>20)
	if held := len(pages) * pageBytes; held < most/3 {
		t.Errorf("the large values have only %d MiB", held>>20)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// capped is a service under RLIMIT_DATA.
type capped struct {
	*lab.Host
	t   *testing.T
	pid int
	dbs map[int]*redis.Client
}

func (s *capped) path(name string) string { return filepath.Join(s.Dir, name) }

func startCapped(t *testing.T, h *lab.Host, most int) *capped {
	s := &capped{Host: h, t: t, dbs: map[int]*redis.Client{}}
	must(t, os.WriteFile(s.path("cache.ccf"), []byte(h.Run(binary, "init", "-")), 0o600))
	must(t, os.MkdirAll(s.path("state"), 0o700))
	cmd := exec.Command("prlimit", fmt.Sprint("--data=", most), binary, "run", "--service", "web", "--config", s.path("cache.ccf"),
		"--runtime-dir", s.path("run"), "--dir", s.path("state"), "--resp", s.path("resp"), "--maxmemory-policy", "volatile-lru")
	proc, err := h.StartCmd(cmd)
	must(t, err)
	s.pid = proc.PID
	proc.WaitLine("a cgroup is the reliable limit", lab.MaxWait)
	for _, db := range []int{sessionDB, pageDB, jobDB} {
		s.dbs[db] = redis.NewClient(&redis.Options{Network: "unix", Addr: s.path("resp"), DB: db, MaxRetries: -1, ReadTimeout: lab.MaxWait})
		t.Cleanup(func() { s.dbs[db].Close() })
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		_, err := os.Stat(s.path("resp"))
		return err
	})
	return s
}

// awaitHosts waits until the cluster has n hosts that are in sync or merely slow, and returns the primary's hostname.
// It does not wait for a healthy cluster, because a host that has been short of CPU counts as slow for up to five
// minutes.
func (s *capped) awaitHosts(n int) (primary string) {
	s.t.Helper()
	lab.Eventually(s.t, 2*lab.MaxWait, func() error {
		var all []cache.Status
		out, err := s.Command(binary, "stats", "--json", "--runtime-dir", s.path("run")).Output()
		if err == nil {
			err = json.Unmarshal(out, &all)
		}
		if err != nil {
			return err
		}
		order := all[0].Order
		isLacking := func(h cache.HostStatus) bool {
			return h.State != cache.HostCurrent && !(h.State == cache.HostBehind && h.Slow)
		}
		if order == nil || order.Primary == "" || len(order.Hosts) != n || slices.ContainsFunc(order.Hosts, isLacking) {
			return fmt.Errorf("%s has %+v, want a primary and %d hosts", s.Name, order, n)
		}
		primary, _, _ = strings.Cut(order.Primary, "/")
		return nil
	})
	return primary
}

// flood writes cache entries as fast as the service takes them. None may be refused for memory.
func (s *capped) flood(prefix string, bytes int) {
	page := strings.Repeat("p", pageBytes)
	for i, failed := 0, 0; i < bytes/pageBytes; {
		err := s.dbs[pageDB].Set(s.t.Context(), fmt.Sprint(prefix, i), page, time.Hour).Err()
		if err == nil {
			i++
			continue
		}
		failed++
		if !redis.IsLoadingError(err) || failed > 20 {
			s.t.Errorf("%s, entry %s%d: %v", s.Name, prefix, i, err)
			return
		}
	}
}

func (s *capped) useSessions(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		key := sessionKey(i % inUse)
		if err := s.dbs[sessionDB].Get(ctx, key).Err(); errors.Is(err, redis.Nil) {
			s.t.Errorf("%s has lost %s", s.Name, key)
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// askForLargeReplies alternates between a reply of 10 MiB and one that exceeds the cap.
func (s *capped) askForLargeReplies(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		s.dbs[pageDB].Set(ctx, "large", strings.Repeat("l", 1<<20), time.Hour)
		keys := strings.Fields(strings.Repeat("large ", []int{10, 600}[i%2]))
		s.dbs[pageDB].MGet(ctx, keys...)
		time.Sleep(300 * time.Millisecond)
	}
}

// publishToSlowSubscribers sends 10 MiB to each of 40 subscribers that never read, again and again.
func (s *capped) publishToSlowSubscribers(ctx context.Context) {
	message := strings.Repeat("m", 256<<10)
	for ctx.Err() == nil {
		var conns []net.Conn
		for i := range 40 {
			conn, err := net.Dial("unix", s.path("resp"))
			if err != nil {
				s.t.Errorf("connecting a subscriber on %s: %v", s.Name, err)
				return
			}
			fmt.Fprintf(conn, "SUBSCRIBE news%d\r\n", i)
			conns = append(conns, conn)
		}
		for i := 0; i < 40*len(conns) && ctx.Err() == nil; i++ {
			s.dbs[pageDB].Publish(ctx, fmt.Sprint("news", i%len(conns)), message)
			time.Sleep(5 * time.Millisecond)
		}
		for _, conn := range conns {
			conn.Close()
		}
	}
}

func (s *capped) check() {
	t, ctx := s.t, s.t.Context()
	peakKiB := peakOf(t, s.pid)
	pages, err := s.dbs[pageDB].DBSize(ctx).Result()
	must(t, err)
	t.Logf("%s: a peak of %d MiB, %d MiB of cache entries", s.Name, peakKiB>>10, pages*pageBytes>>20)
	if peakKiB<<10 >= memoryCap || pages*pageBytes < memoryCap/2 {
		t.Errorf("%s: the peak must be below %d MiB, and the entries half of that", s.Name, memoryCap>>20)
	}
	if jobs, err := s.dbs[jobDB].LLen(ctx, "jobs").Result(); jobs != waiting {
		t.Errorf("%s has %d of %d jobs: %v", s.Name, jobs, waiting, err)
	}
	if sessions, err := s.dbs[sessionDB].DBSize(ctx).Result(); sessions != inUse {
		t.Errorf("%s has %d of %d sessions: %v", s.Name, sessions, inUse, err)
	}
}

// peakOf returns the largest resident size that a process has had.
func peakOf(t testing.TB, pid int) (kib int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(t, err)
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(line, &kib)
	must(t, err)
	return kib
}
