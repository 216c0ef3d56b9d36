// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
	"lateral/lateraltest"
)

const config = `jcs.default=LTCP
jcs.default.cacheattributes.MaxObjects=100
jcs.default.elementattributes.IsLateral=true
jcs.region.Sessions=LTCP
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=57461
`

// A cluster is three nodes in virtual time.
type cluster struct {
	*lateraltest.Cluster
	t *testing.T
}

// run starts a three-node cluster, and enables the history on the given number of nodes.
func run(t *testing.T, recording int, test func(*testing.T, cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{lateraltest.New(t, 3, ccf.Source{Name: "cache.ccf", Data: []byte(config)}), t}
		for i := range recording {
			c.Node(i).History()
		}
		time.Sleep(10 * time.Second)
		test(t, c)
	})
}

func (c cluster) do(node int, op cache.Op, key, value string) {
	if _, err := c.Node(node).Do(c.t.Context(), cache.Command{Op: op, Region: "Sessions", Key: key, Value: cache.Value{Bytes: value}}); err != nil {
		c.t.Error(err)
	}
}

func (c cluster) overfill() {
	for i := range 150 {
		c.do(2, cache.Put, fmt.Sprint(i), "v")
	}
}

func (c cluster) health() history.Health { return c.Node(0).History().Health(c.t.Context()) }

func (c cluster) timeline(node int, s history.Selection) history.Timeline {
	c.t.Helper()
	tl, err := c.Node(node).History().Timeline(c.t.Context(), s)
	if err != nil {
		c.t.Fatal(err)
	}
	return tl
}

func values(t testing.TB, tl history.Timeline, chart, label string) []float32 {
	t.Helper()
	for _, c := range tl.Charts {
		for _, l := range c.Lines {
			if c.ID == chart && l.Label == label {
				return l.Values
			}
		}
	}
	t.Fatalf("chart %s has no line %s", chart, label)
	return nil
}

// Each fault appears within two seconds on the dashboard of an unaffected node. Ten minutes later, the one-hour chart
// still shows when and where the fault happened.
func TestFaults(t *testing.T) {
	for _, f := range []struct {
		headline, topic, subject string
		least                    float32
		cause                    func(cluster)
	}{
		{"Links missing", health.TopicMesh, "host2/node2", 2, func(c cluster) { c.Kill(2) }},
		{"Link stalled", health.TopicMesh, "host1/node1", 1, func(c cluster) { c.Block(1, 2) }},
		{"Evicting", health.TopicLoss, "Sessions", 1, cluster.overfill},
		{"Slow peer", health.TopicSpeed, "host2/node2", 0.25, func(c cluster) { c.Delay(1, 2, 300*time.Millisecond) }},
	} {
		t.Run(f.headline, func(t *testing.T) {
			run(t, 3, func(t *testing.T, c cluster) {
				if h := c.health(); len(h.Notes) > 0 || slices.ContainsFunc(h.Tiles, func(x health.Tile) bool { return x.Level != health.OK }) {
					t.Fatalf("health before the fault = %+v, want all tiles ok", h)
				}
				began := time.Now()
				f.cause(c)
				for !slices.ContainsFunc(c.health().Tiles, func(x health.Tile) bool { return x.Headline == f.headline && x.Level > health.OK }) {
					if time.Sleep(250 * time.Millisecond); time.Since(began) > 2*time.Second {
						t.Fatalf("health after 2s = %+v, want the headline %q", c.health(), f.headline)
					}
				}
				time.Sleep(10 * time.Second)
				c.Heal()
				time.Sleep(10 * time.Minute)
				tl := c.timeline(0, history.Selection{Span: 3600, Overview: true})
				first := slices.IndexFunc(values(t, tl, f.topic, f.subject), func(v float32) bool { return v >= f.least })
				if off := tl.From + int64(first)*tl.Step - began.Unix(); first < 0 || off < -tl.Step || off > tl.Step {
					t.Errorf("the plot rises at point %d, %d s from the fault", first, off)
				}
				if !slices.ContainsFunc(tl.Events, func(e history.Finding) bool { return e.Topic == f.topic && e.Subject == f.subject && e.Do != "" }) {
					t.Errorf("no event: %+v", tl.Events)
				}
			})
		})
	}
}

// The cluster's history keeps its totals and events while each node in turn crashes and restarts, even
// if the next node crashes soon after the restart.
func TestHistorySurvivesRestarts(t *testing.T) {
	for _, pause := range []time.Duration{time.Minute, 2 * time.Second} {
		t.Run(pause.String(), func(t *testing.T) { checkRestarts(t, pause) })
	}
}

func checkRestarts(t *testing.T, pause time.Duration) {
	run(t, 3, func(t *testing.T, c cluster) {
		time.Sleep(10 * time.Second)
		for i := range 600 {
			c.do(i%3, cache.Get, "k", "")
		}
		c.Node(0).History().Mark("was deployed")
		time.Sleep(time.Minute)
		check := func(when, member string, node int, want float64) {
			t.Helper()
			tl, reads := c.timeline(node, history.Selection{Span: 3600, Member: member}), 0.0
			for _, v := range values(t, tl, "reads", "Sessions") {
				reads += float64(max(v, 0)) * float64(tl.Step)
			}
			if math.Abs(reads-want) > 1 || strings.Count(fmt.Sprint(tl.Events), "mark host0/node0 was deployed") != 1 {
				t.Errorf("%s: %v reads, want %v; events %v", when, reads, want, tl.Events)
			}
		}
		check("at first", "", 0, 600)
		check("one member", "host0/node0", 1, 200)
		for i := range 3 {
			c.Kill(i)
			time.Sleep(time.Second)
			check(fmt.Sprint("without ", i), "", (i+1)%3, 600)
			c.Restart(i).History()
			time.Sleep(pause)
			check(fmt.Sprint("restarted ", i), "", i, 600)
		}
	})
}

func TestMemberWithoutHistory(t *testing.T) {
	run(t, 2, func(t *testing.T, c cluster) {
		want := []string{"No data from host2/node2: history is not enabled in that program"}
		if h, tl := c.health(), c.timeline(0, history.Selection{Span: 60}); !slices.Equal(h.Notes, want) || !slices.Equal(tl.Notes, want) {
			t.Errorf("health notes = %q, timeline notes = %q; want %q", h.Notes, tl.Notes, want)
		}
	})
}

func TestCleanShutdown(t *testing.T) {
	run(t, 3, func(t *testing.T, c cluster) {
		if err := c.Stop(2); err != nil {
			t.Fatal(err)
		}
		c.health()
		time.Sleep(8 * time.Second)
		if h := c.health(); len(problemsOf(h)) > 0 || !strings.HasSuffix(h.Tiles[1].Detail, "1 region identical") {
			t.Errorf("health after a clean stop = %+v, want no findings and identical replicas", h)
		}
		events := c.timeline(0, history.Selection{Span: 60}).Events
		if last := events[len(events)-1]; last.Saw != "host2/node2 stopped" || len(last.Members) != 2 {
			t.Errorf("events = %+v, want the stop last, seen by 2 members", events)
		}
	})
}

// A cache region counts each write on the node that makes it.
func TestActivityOfACacheRegion(t *testing.T) {
	run(t, 3, func(t *testing.T, c cluster) {
		time.AfterFunc(500*time.Millisecond, func() {
			for i := range 40_000 {
				c.do(1, cache.Get, []string{"cart:1", "cart:2", "cart:1", "user:1"}[i%4], "")
			}
			for node := range 3 {
				c.do(node, cache.Put, "cart:1", "v")
			}
			c.do(2, cache.Remove, "cart:1", "")
		})
		a, err := c.Node(0).History().Activity(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		if hot := a.Reads.Keys[0]; string(hot.Bytes) != "cart:1" || math.Abs(hot.Rate-20_000) > 4000 { // seven standard deviations
			t.Errorf("reads = %+v, want cart:1 first with about 20000 per second", a.Reads)
		}
		if got := busyText(a.Writes); got != "4: Sessions cart:1 4 [{host2/node2 2} {host0/node0 1} {host1/node1 1}]" {
			t.Errorf("writes = %s, want 4 writes of cart:1, each counted on its origin", got)
		}
	})
}

func TestRemedy(t *testing.T) {
	run(t, 0, func(t *testing.T, c cluster) {
		check := func(key, want string) {
			t.Helper()
			time.Sleep(100 * time.Millisecond)
			if e, err := c.Node(0).Explain(t.Context(), "Sessions", key); err != nil || !strings.Contains(history.Remedy(&e), want) {
				t.Errorf("%s: %q, %v; want %q", key, history.Remedy(&e), err, want)
			}
		}
		check("0", "expired")
		c.overfill()
		check("0", "raise MaxObjects or MaxBytes of Sessions")
		check("149", "stale")
		c.do(1, cache.Remove, "149", "")
		check("149", "a client removed")
	})
}

// The charts count replicated data once, and do not show the heartbeat interval as lag. When a host fails, the size
// stays the same and the lag rises.
func TestFiguresOfAHealthyCluster(t *testing.T) {
	run(t, 3, func(t *testing.T, c cluster) {
		c.do(1, cache.Put, "k", strings.Repeat("v", 999))
		time.Sleep(10 * time.Second)
		tl := c.timeline(0, history.Selection{Span: 10})
		if age := slices.Max(values(t, tl, health.TopicAgreement, "at most")); age > 0.1 {
			t.Errorf("changes are unconfirmed for %v s, want at most 0.1", age)
		}
		c.Kill(2)
		time.Sleep(4 * time.Second)
		tl = c.timeline(0, history.Selection{Span: 10})
		want := float32(c.health().Status.Databases[0].Size)
		if sizes := values(t, tl, "size", "Sessions"); want <= 1000 || slices.Min(sizes) != want || slices.Max(sizes) != want {
			t.Errorf("the plot has the sizes %v, and the status %v", sizes, want)
		}
		if age := slices.Max(values(t, tl, health.TopicAgreement, "at most")); age < 2 {
			t.Errorf("after the failure changes are unconfirmed for %v s, want at least 2", age)
		}
	})
}

func TestLoads(t *testing.T) {
	run(t, 2, func(t *testing.T, c cluster) {
		c.Delay(1, 2, 20*time.Millisecond)
		for range 50 {
			next := time.Now().Add(100 * time.Millisecond)
			c.do(1, cache.Put, "k", "v")
			time.Sleep(time.Until(next))
		}
		loads := c.Node(0).History().Loads(t.Context())
		if len(loads) != 2 || loads[0].Name != "host0/node0" || loads[1].Name != "host1/node1" { // node2 has no history enabled
			t.Fatalf("loads = %+v, want node0 and node1", loads)
		}
		l := loads[1]
		if math.Abs(float64(l.Operations)-10) > 1.5 || l.Data == 0 || l.Delays["host2/node2"] < 20*time.Millisecond {
			t.Errorf("load = %+v, want about 10 operations per second, some data and a delay of 20ms", l)
		}
	})
}

// problemsOf returns the problems and warnings that the overview shows.
func problemsOf(h history.Health) []health.Problem { return slices.Concat(h.Status.Distinct()) }
