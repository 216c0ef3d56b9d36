// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"bytes"
	"strings"
	"testing"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// Print mentions an outstanding replication progress report only if the peer is disconnected. It suggests lateral
// doctor if links are missing.
func TestPrint(t *testing.T) {
	var b bytes.Buffer
	s := &console.Screen{Writer: &b}
	r := &Report{Replicated: []Replicated{{Name: "a", Stable: cache.StableStatus{Holder: "x", Linked: true}}, {Name: "b", Stable: cache.StableStatus{Holder: "y"}}, {Name: "c"}}}
	r.Nodes, r.Expected, r.Present = 2, 1, 0
	Print(s, r)
	for _, line := range []string{"c: not waiting for any peer\n", "b: waiting for the first progress report of y", "to find the cause, run lateral doctor", "mesh incomplete: 0 of 1 links, 2 nodes\n"} {
		if !strings.Contains(b.String(), line) {
			t.Errorf("no %q in\n%s", line, &b)
		}
	}
	if strings.Contains(b.String(), "remote") || strings.Contains(b.String(), "report of x") {
		t.Errorf("want no remote table and no line about the connected peer x:\n%s", &b)
	}
	r.Nodes, r.Expected, r.Complete = 1, 0, true
	if h := r.hint(); !strings.Contains(h, "If there should be others") || !strings.HasSuffix(r.Summary(), ", 1 node") {
		t.Errorf("hint = %q, summary = %q; want both to describe a single node", h, r.Summary())
	}
}

// For a healthy cluster, Print shows only a summary. Replication lag appears only
// when it is unusually high.
func TestPrintHealthy(t *testing.T) {
	r := &Report{Replicated: []Replicated{{Name: "a", Stable: cache.StableStatus{Known: true, Millis: 2000, Holder: "b", Linked: true}}}}
	r.Complete, r.Nodes, r.Expected, r.Present = true, 3, 3, 3
	var b bytes.Buffer
	Print(&console.Screen{Writer: &b}, r)
	want := "\nmesh complete: 3 of 3 links, 3 nodes\n"
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &b, want)
	}
	r.Replicated[0].Stable.Millis = 20000
	Print(&console.Screen{Writer: &b}, r)
	if !strings.Contains(b.String(), "a: replicated to all peers up to 20s ago (slowest: b)") {
		t.Errorf("got\n%s\nwant a line about the 20s lag", &b)
	}
}

// The report adds a hint if all known nodes are on one host, or if peers were refused. In both cases "mesh complete"
// could be misleading.
func TestHints(t *testing.T) {
	here, there := cache.Member{Host: "a"}, cache.Member{Host: "b"}
	refused := cache.Security{Strangers: []cache.Stranger{{Addr: "10.0.0.2"}}}
	for _, c := range []struct {
		endpoint cache.EndpointStatus
		want     string
	}{
		{cache.EndpointStatus{Members: []cache.Member{here, there}}, ""},
		{cache.EndpointStatus{Members: []cache.Member{here, here}}, "this host only"},
		{cache.EndpointStatus{Members: []cache.Member{here, here}, Links: []cache.LinkStatus{{Protocol: "mesh", Local: "10.0.0.1:1", Remote: "10.0.0.2:2"}}}, ""},
		{cache.EndpointStatus{Members: []cache.Member{here, here}, Links: []cache.LinkStatus{{Protocol: "jcs-3"}}}, ""},
		{cache.EndpointStatus{Members: []cache.Member{here, there}, Security: refused}, "refused neighbours are not counted"},
	} {
		nodes := []cache.Status{{Endpoints: []cache.EndpointStatus{c.endpoint}}}
		r := Report{MeshStatus: cache.MeshStatus{Complete: true, Nodes: 2}, OneHost: health.OnOneHost(nodes...), refusesPeers: refusesNeighbours(nodes)}
		if got := r.hint(); !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

// BehindText does not show the heartbeat interval, or a delay caused by a disconnected third node, as a peer's lag.
func TestBehindText(t *testing.T) {
	for _, c := range []struct {
		millis int64
		linked bool
		want   string
	}{{1600, true, "no"}, {69000, true, "≤ 1m9s"}, {69000, false, ""}, {-1, true, ""}} {
		l := cache.LinkStatus{Protocol: "mesh", Behind: cache.Behind{Millis: c.millis}}
		if got := BehindText(l, cache.StableStatus{Holder: "c", Linked: c.linked}); got != c.want {
			t.Errorf("%+v: BehindText = %q, want %q", c, got, c.want)
		}
	}
}

func TestRoundTripText(t *testing.T) {
	if got := RoundTripText(cache.Spread{Count: 3, P50: 224_400, P99: 2_681_400, Max: 108_039_600}); got != "224µs, 2.68ms, 108ms" {
		t.Errorf("RoundTripText = %s, want 224µs, 2.68ms, 108ms", got)
	}
}

func TestRemarkable(t *testing.T) {
	r := cache.RegionStatus{Stats: cache.Stats{Gaps: 1, SyncRounds: 2, SyncBytesIn: 9},
		Disks: []cache.DiskStatus{{Works: true, Restored: 3}}, Remotes: []cache.RemoteStatus{{Works: true, Gaps: 3}}}
	if health.Remarkable(&r) {
		t.Error("syncs, gaps or restored elements are remarkable")
	}
	for i, counter := range []*uint64{&r.Stats.Collisions, &r.Disks[0].Lost, &r.Remotes[0].Odd} {
		*counter = 1
		if !health.Remarkable(&r) {
			t.Errorf("event %d is not remarkable", i)
		}
		*counter = 0
	}
}
