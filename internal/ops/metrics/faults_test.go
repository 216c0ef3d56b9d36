// SPDX-License-Identifier: Apache-2.0

//go:build ci

package metrics

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
)

const scrapeEvery = 30 * time.Second

// A watch runs nodes in virtual time, and records their scraped metrics and the expected alerts.
type watch struct {
	t          *testing.T
	net        *memnet.Net
	nodes      []*lateral.Node
	collectors []*Collector
	disks      map[byte]*memfs.Disk // by host
	gone       map[int]bool         // indexes of the nodes that have stopped
	observes   bool                 // if set, watch.pass sends no background traffic
	each       func()               // called between two scrapes
	scrapes    int
	series     map[string][]string
	expect     []any // promtool test cases, one for each call to alarms
}

func addr(host int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(host)}) }

func newWatch(t *testing.T, clocks ...time.Duration) *watch {
	w := emptyWatch(t)
	for i := range 3 {
		var ahead time.Duration
		if i < len(clocks) {
			ahead = clocks[i]
		}
		w.add(open(t, w.net, byte(i+1), ahead))
	}
	return w
}

func emptyWatch(t *testing.T) *watch {
	return &watch{t: t, net: memnet.New(), series: map[string][]string{}, gone: map[int]bool{}, disks: map[byte]*memfs.Disk{}}
}

func (w *watch) add(n *lateral.Node) {
	w.nodes = append(w.nodes, n)
	w.collectors = append(w.collectors, New(Config{Status: n.Status, Mesh: func(st cache.Status) cache.MeshStatus { return health.Mesh(st) }, History: n.History()}))
}

// pass advances time by d. In each scrape interval, it sends traffic to the nodes and records their
// metrics.
func (w *watch) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		for i, n := range w.nodes {
			if w.gone[i] || w.observes {
				continue
			}
			for _, c := range []cache.Command{{Op: cache.Put, Region: "SessionCache"}, {Op: cache.Update, Region: "User"}, {Op: cache.Get, Region: "User"}} {
				if c.Region == "SessionCache" && n.Ready() != nil { // a node does not serve replicated regions until it is ready
					continue
				}
				c.Key, c.Value.Bytes = fmt.Sprint("k", i, w.scrapes%10), "v"
				if _, err := n.Do(w.t.Context(), c); err != nil {
					w.t.Fatal(err)
				}
			}
		}
		if w.each != nil {
			w.each()
		}
		time.Sleep(scrapeEvery)
		for i, c := range w.collectors {
			if w.gone[i] { // imitate the "up" series that Prometheus adds to each scrape
				w.note("up{}", i, "0")
				continue
			}
			w.note("up{}", i, "1")
			for name, m := range gather(w.t, c) {
				w.note(name, i, fmt.Sprint(value(m)))
			}
		}
		w.scrapes++
	}
}

func (w *watch) note(name string, instance int, value string) {
	name = strings.Replace(name, "{", fmt.Sprintf(`{job="lateral",instance="%d",`, instance+1), 1)
	name = strings.Replace(name, ",}", "}", 1)
	for len(w.series[name]) < w.scrapes {
		w.series[name] = append(w.series[name], "_")
	}
	w.series[name] = append(w.series[name], value)
}

// alarms records which alerts must be firing, across all nodes, at the latest scrape. No others may fire.
func (w *watch) alarms(names ...string) {
	samples := []any{}
	for _, n := range names {
		samples = append(samples, map[string]any{"labels": fmt.Sprintf("{alertname=%q}", n), "value": 1})
	}
	w.expectFiring("alertname", samples)
}

// alarmOn records that only the named alert may be firing at the latest scrape, and on exactly these hosts.
func (w *watch) alarmOn(name string, hosts ...int) {
	samples := []any{}
	for _, host := range hosts {
		samples = append(samples, map[string]any{"labels": fmt.Sprintf(`{alertname=%q,instance="%d"}`, name, host), "value": 1})
	}
	w.expectFiring("alertname, instance", samples)
}

func (w *watch) expectFiring(labels string, samples []any) {
	w.expect = append(w.expect, map[string]any{"expr": "group by (" + labels + `) (ALERTS{alertstate="firing"})`,
		"eval_time": ((time.Duration(w.scrapes) - 1) * scrapeEvery).String(), "exp_samples": samples})
}

// checkAlerts runs promtool on the recorded series and expectations.
func (w *watch) checkAlerts(t *testing.T) {
	rules, err := filepath.Abs(alarmRules)
	if err != nil {
		t.Fatal(err)
	}
	used := read(t, rules)
	var input []any
	for _, name := range slices.Sorted(maps.Keys(w.series)) {
		if base, _, _ := strings.Cut(name, "{"); strings.Contains(used, base) {
			input = append(input, map[string]any{"series": name, "values": strings.Join(w.series[name], " ")})
		}
	}
	b, err := json.Marshal(map[string]any{"rule_files": []string{rules}, "evaluation_interval": scrapeEvery.String(),
		"tests": []any{map[string]any{"interval": scrapeEvery.String(), "input_series": input, "promql_expr_test": w.expect}}})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "scraped.yml") // JSON is YAML
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", path)
}

// Network faults, stopped nodes and clock skew raise the expected Prometheus alerts on real nodes with
// the stock configuration.
func TestAlarmsOnFaults(t *testing.T) {
	lab.Long(t)
	for name, story := range map[string]struct {
		clocks []time.Duration
		tell   func(w *watch)
	}{
		"partition": {nil, func(w *watch) {
			w.pass(5 * time.Minute)
			w.alarms()
			w.net.Partition(addr(1), addr(2))
			w.pass(5 * time.Minute)
			w.alarms("LateralLinkDown")
			w.net.HealAll()
			w.pass(20 * time.Minute)
			w.alarms()
		}},
		"cut in one direction": {nil, func(w *watch) {
			w.pass(5 * time.Minute)
			w.net.Block(addr(1), addr(2))
			w.pass(20 * time.Minute)
			w.alarms("LateralLinkDown", "LateralFrontierStuck")
		}},
		"a service has ended": {nil, func(w *watch) {
			w.pass(5 * time.Minute)
			w.nodes[2].Close()
			w.gone[2] = true
			w.pass(3 * time.Minute)
			w.alarms("LateralDown")
		}},
		"not shut down cleanly": {nil, func(w *watch) {
			w.pass(5 * time.Minute)
			w.net.Partition(addr(3), addr(1))
			w.net.Partition(addr(3), addr(2))
			w.collectors = w.collectors[:2]
			w.pass(2 * time.Minute)
			w.alarms("LateralLinkDown")
			w.pass(20 * time.Minute)
			// The missing peer may still be running, so the others empty their invalidated regions every LinkTimeout.
			w.alarms("LateralPeerMissing", "LateralRegionEmptied")
		}},
		"slow": {nil, func(w *watch) {
			w.pass(5 * time.Minute)
			w.net.SetDelay(addr(1), addr(2), 800*time.Millisecond)
			w.net.SetDelay(addr(2), addr(1), 800*time.Millisecond)
			w.pass(10 * time.Minute)
			// With the default Acks=linked, the two nodes stop waiting for each other, and bypass their memory.
			w.alarms("LateralExcluded", "LateralLinkDown")
		}},
		"a clock is off": {[]time.Duration{300 * time.Millisecond}, func(w *watch) {
			w.pass(7 * time.Minute)
			w.alarms("LateralClockSkew")
		}},
		"a clock is wrong": {[]time.Duration{time.Second}, func(w *watch) {
			w.pass(5 * time.Minute)
			w.alarms("LateralClockRefused", "LateralLinkDown", "LateralSeparated")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var w *watch
			synctest.Test(t, func(t *testing.T) {
				w = newWatch(t, story.clocks...)
				all := w.nodes
				story.tell(w)
				for _, n := range all {
					n.Close()
				}
			})
			w.checkAlerts(t)
		})
	}
}
