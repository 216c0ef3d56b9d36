// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
	testcluster "lateral/internal/testutil/cluster"
)

func busyText(t history.Traffic) string {
	text := fmt.Sprint(t.Rate, ":")
	for _, k := range t.Keys {
		text += fmt.Sprintf(" %s %s %v %v", k.Region, k.Bytes, k.Rate, k.Hosts)
	}
	return text
}

// Activity counts a read on the host that serves it, and a write only on the primary, although every host
// applies the write.
func TestActivityOfAllHosts(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		primary, other := s.Client(1), s.Client(2)
		primary.Expect("OK", "MSET", "page", "p", "price", "7")
		sent := make(chan struct{})
		time.AfterFunc(100*time.Millisecond, func() {
			defer close(sent)
			for i := range 5 {
				other.Do("GET", "page")
				other.Do("RPUSH", "jobs", fmt.Sprint(i))
			}
			for _, key := range []string{"page", "price", "price"} {
				primary.Do("GET", key)
			}
			primary.Do("INCR", "n")
			other.Do("DEL", "n")
		})
		a, err := s.Nodes[1].History().Activity(s.T.Context(), "")
		<-sent
		if got := busyText(a.Reads); err != nil || got != "8: RespDB0 page 6 [{h2 5} {h1 1}] RespDB0 price 2 [{h1 2}]" {
			s.T.Errorf("reads: %s, %v; want 6 of page and 2 of price", got, err)
		}
		if got := busyText(a.Writes); got != "7: RespDB0 jobs 5 [{h1 5}] RespDB0 n 2 [{h1 2}]" {
			s.T.Errorf("writes: %s, want 5 of jobs and 2 of n, all on h1", got)
		}
	})
}

func TestUsageByTypeAndTTL(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		c := s.Client(2)
		c.Expect("OK", "SET", "cart:1", strings.Repeat("x", 9000), "EX", "60")
		c.Expect("OK", "SET", "cart:2", strings.Repeat("x", 2000))
		c.Expect("#1", "HSET", "user:1", "name", "n")
		u, err := s.Nodes[2].History().Usage(s.T.Context(), "")
		if err != nil {
			s.T.Fatal(err)
		}
		var got []string
		for _, c := range slices.Concat(u.Regions, u.Types) {
			got = append(got, fmt.Sprintf("%s %d/%d", c.Name, c.LastingKeys, c.Keys))
		}
		for _, p := range u.Prefixes {
			got = append(got, fmt.Sprintf("%s %d", p.Text, p.Depth))
		}
		if got := strings.Join(got, ", "); got != "RespDB0 2/3, string 1/2, hash 1/1, cart: 0, cart:1 1, cart:2 1, user:1 0" {
			s.T.Errorf("usage = %s, want two cart strings (one with a TTL) and one user hash", got)
		}
		if largest := u.Largest[0]; string(largest.Bytes) != "cart:1" || largest.Size < 9000 || largest.Size != u.Total.Bytes-u.Total.LastingBytes {
			s.T.Errorf("largest key = %+v, total = %+v; want cart:1, with all the bytes that have a TTL", largest, u.Total)
		}
	})
}

// A failover is one event, although the old primary learns of it only after the partition heals.
func TestChangeOfPrimaryIsOneEvent(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 3}, func(s site) {
		time.Sleep(5 * time.Second)
		old := s.AwaitPrimary()
		s.Isolate(old)
		time.Sleep(time.Minute)
		s.Heal()
		s.awaitHealthy()
		time.Sleep(5 * time.Second)
		tl, err := s.Nodes[old].History().Timeline(s.T.Context(), history.Selection{Span: 300})
		events := slices.DeleteFunc(tl.Events, func(f history.Finding) bool { return f.Kind != "primary" })
		want := fmt.Sprintf("h%d became the primary, replacing h%d", s.AwaitPrimary(), old)
		if err != nil || len(events) != 1 || events[0].Saw != want || len(events[0].Members) != 2 {
			s.T.Errorf("%+v, %v; want %s", events, err, want)
		}
	})
}

// A light (cache-only) host reports on the other light hosts, although it has no direct link to them.
func TestLightHostReportsOnTheOthers(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 4, Light: 3}, func(s site) {
		time.Sleep(5 * time.Second)
		m, ctx, other := s.Nodes[3].History(), s.T.Context(), s.Client(4)
		for _, host := range s.Running() {
			st, err := s.Nodes[host].History().ClusterStatus(ctx)
			if err != nil || !st.Healthy || len(st.Hosts) != 4 {
				s.T.Fatalf("h%d: status = %+v, %v; want 4 healthy hosts", host, st, err)
			}
			if last := st.Hosts[3]; !last.Reported || last.Role != "light" || (last.Address != "198.51.100.4:7462" && !last.Self) {
				s.T.Errorf("h%d lists %+v, want the light host h4", host, last)
			}
		}
		if h := m.Health(ctx); !h.Status.Healthy || len(h.Status.Hosts) != 4 || h.Tiles[0].Level != health.OK || len(m.Loads(ctx)) != 4 {
			s.T.Errorf("health = %+v, want 4 healthy hosts", h)
		}
		if tl, err := m.Timeline(ctx, history.Selection{}); err != nil || len(tl.Members) != 4 {
			s.T.Errorf("the timeline has %v: %v; want 4 members", tl.Members, err)
		}
		other.Do("GET", "page")
		sent := make(chan struct{})
		time.AfterFunc(100*time.Millisecond, func() {
			defer close(sent)
			other.Do("GET", "page")
		})
		a, err := m.Activity(ctx, "")
		<-sent
		if got := busyText(a.Reads); err != nil || got != "1: RespDB0 page 1 [{h4 1}]" || len(a.Notes) > 0 {
			s.T.Errorf("reads: %s, %q, %v; want one read on h4", got, a.Notes, err)
		}
		s.Block(4, 1)
		if st, _ := m.ClusterStatus(ctx); st.Healthy {
			s.T.Errorf("status with h4 unreachable = %+v, want unhealthy", st)
		}
	})
}

// Activity attributes a light (cache-only) host's cache hits to that host, and its forwarded reads to the
// primary.
func TestLightHostAnswersForTheCluster(t *testing.T) {
	runSite(t, testcluster.Options{Hosts: 3, Light: 3}, func(s site) {
		time.Sleep(5 * time.Second)
		light := s.Client(3)
		s.Client(1).Expect("OK", "MSET", "page", "p", "price", "7")
		sent := make(chan struct{})
		time.AfterFunc(100*time.Millisecond, func() {
			defer close(sent)
			for range 5 {
				light.Do("GET", "page")
			}
		})
		a, err := s.Nodes[3].History().Activity(s.T.Context(), "")
		<-sent
		if got := busyText(a.Reads); err != nil || got != "5: RespDB0 page 5 [{h3 4} {h1 1}]" || len(a.Notes) > 0 {
			s.T.Errorf("reads: %s, %q, %v; want 4 on h3 and 1 on h1", got, a.Notes, err)
		}
		u, err := s.Nodes[3].History().Usage(s.T.Context(), "")
		if err != nil || u.Host != "h2" || u.Total.Keys != 2 {
			s.T.Errorf("Usage = %+v, %v; want 2 keys from h2", u, err)
		}
	})
}

// A database that evicts under allkeys-lru is healthy. The replica's dashboard counts each eviction once, and
// its size chart agrees with Usage.
func TestFullCache(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		const limit, written = 100 << 10, 300
		c, m, ctx := s.Client(2), s.Nodes[2].History(), s.T.Context()
		c.Expect("OK", "CONFIG", "SET", "maxmemory-policy-db1", "allkeys-lru", "maxmemory-db1", fmt.Sprint(limit))
		c.Expect("OK", "SELECT", "1")
		time.Sleep(3 * time.Second)
		for i := range written {
			c.Expect("OK", "SET", fmt.Sprint("page:", 1000+i), strings.Repeat("x", 1000))
		}
		time.Sleep(5 * time.Second)
		u, err := m.Usage(ctx, "RespDB1")
		if err != nil {
			s.T.Fatal(err)
		}
		c.Expect(fmt.Sprint("#", u.Largest[0].Size), "MEMORY", "USAGE", string(u.Largest[0].Bytes))
		db, evicted := u.Regions[0], written-u.Total.Keys
		if db.Limit != limit || db.Size > limit || db.Size < limit-2000 {
			s.T.Errorf("usage: %+v, want a size just under the limit", db)
		}
		h := m.Health(ctx)
		want := fmt.Sprintf("%d keys evicted from database 1 since this host started", evicted)
		if loss := h.Tiles[2]; health.HasCode(problemsOf(h), health.Evicting) || !h.Status.Healthy || loss.Level != health.OK || loss.Detail != want {
			s.T.Errorf("%+v, %+v; want %q", problemsOf(h), loss, want)
		}
		tl, err := m.Timeline(ctx, history.Selection{Span: 10})
		if err != nil {
			s.T.Fatal(err)
		}
		var plotted float32
		for _, perSecond := range values(s.T, tl, "evictions", "RespDB1") {
			plotted += max(perSecond, 0)
		}
		if math.Abs(float64(plotted)-float64(evicted)) > 1 || slices.Max(values(s.T, tl, health.TopicLoss, "total")) > 0 {
			s.T.Errorf("the plot shows %v of %d evictions, or shows them as a loss", plotted, evicted)
		}
		if size := slices.Max(values(s.T, tl, "size", "RespDB1")); size != float32(db.Size) {
			s.T.Errorf("the plot shows %v bytes, want %d", size, db.Size)
		}
		s.Stop(1)
		time.Sleep(2 * time.Second)
		if tile := m.Health(ctx).Tiles[1]; tile.Level == health.OK || tile.Detail != "h1 is stopped" {
			s.T.Errorf("with a stopped host: %+v, want a warning that h1 is stopped", tile)
		}
	})
}

// Only the surviving host records an outage. The event must outlast that host, even if it dies soon after.
func TestOutageOutlastsItsObserver(t *testing.T) {
	runSite(t, testcluster.Options{}, func(s site) {
		s.Kill(2)
		time.Sleep(5 * time.Second)
		if tile := s.Nodes[1].History().Health(s.T.Context()).Tiles[0]; tile.Level == health.OK || strings.Contains(tile.Detail, "more") {
			s.T.Errorf("with one dead host, the network tile = %+v, want one problem", tile)
		}
		s.Boot(2)
		m := s.Nodes[2].History()
		time.Sleep(3 * time.Second)
		s.Kill(1)
		time.Sleep(3 * time.Second)
		tl, err := m.Timeline(s.T.Context(), history.Selection{Span: 60})
		isOutage := func(e history.Finding) bool { return e.Level == health.Failure && e.Subject == "h2/lateral" }
		if err != nil || !slices.ContainsFunc(tl.Events, isOutage) {
			s.T.Errorf("events = %+v, %v; want the outage of h2", tl.Events, err)
		}
	})
}

// Without multicast, the only news of a host comes over its link.
func TestDeadHostWasLastHeardWhenItDied(t *testing.T) {
	runSite(t, testcluster.Options{Named: 1}, func(s site) {
		time.Sleep(5 * time.Minute)
		s.Isolate(2)
		died := time.Now()
		time.Sleep(45 * time.Second)
		members := s.Nodes[1].Status().Endpoints[0].Members
		i := slices.IndexFunc(members, func(m cache.Member) bool { return m.Host == "h2" })
		if i < 0 || died.Sub(members[i].Heard).Abs() > time.Second {
			s.T.Errorf("members = %+v, want h2 last heard at %v", members, died)
		}
	})
}
