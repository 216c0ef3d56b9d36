// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
)

// A Java node on another host counts as a neighbour.
func TestJavaNodesAreNeighbours(t *testing.T) {
	st := cache.Status{Endpoints: []cache.EndpointStatus{{JavaNodes: []cache.JavaNode{{ID: "1", Source: "192.0.2.7"}, {ID: "2", Source: "127.0.0.1"}}}}}
	got, err := findNeighbours([]cache.Status{st}, nil, 0)(t.Context())
	if err != nil || len(got) != 2 || got[0].ThisHost || !got[1].ThisHost {
		t.Errorf("neighbours = %+v, %v, want one on another host and one on this host", got, err)
	}
}

func TestDoctorClocks(t *testing.T) {
	link := func(host string, skew time.Duration) cache.LinkStatus {
		return cache.LinkStatus{To: cache.Party{Host: host, Service: "s", Endpoint: "A"}, Protocol: "mesh", Skew: skew}
	}
	st := cache.Status{Host: "h1", Endpoints: []cache.EndpointStatus{{Links: []cache.LinkStatus{
		link("h1", time.Hour), link("h2", 40*time.Millisecond), link("h3", -2*time.Second), link("h3", -2*time.Second), link("h4", 300*time.Millisecond)}}}}
	got := reportedBy(st)
	if len(got) != 2 || got[0].Saw != "the clock of h3 is 2s behind this host's, with which 1 of 3 other hosts agree" || got[1].Saw != "the clock of h4 is 300ms ahead of this host's, with which 1 of 3 other hosts agree" ||
		got[0].Run != nil || !strings.HasPrefix(got[0].Do, "on h3, set the clock") || got[0].Severity != doctor.Warning || got[0].Why == "" || got[0].Do == "" {
		t.Errorf("found %+v, want warnings about h3 and h4", got)
	}
	ours := []cache.LinkStatus{link("h2", 400*time.Millisecond), link("h3", 410*time.Millisecond)} // both peers agree, so the local clock is wrong
	got = reportedBy(cache.Status{Host: "h1", Endpoints: []cache.EndpointStatus{{Links: ours}}})
	if len(got) != 1 || got[0].Saw != "this host's clock differs from those of all 2 other hosts: that of h2 is 400ms ahead of it" || !slices.Equal(got[0].Run, setClockCommand()) {
		t.Errorf("found %+v, want the local clock reported", got)
	}
	st.Endpoints[0].Links = st.Endpoints[0].Links[:2]
	if got = clocks([]cache.Status{st}).Run(t.Context()); len(got) != 1 || got[0].Severity != doctor.Ok || !strings.Contains(got[0].Saw, "40ms") {
		t.Errorf("found %+v, want ok with a skew of 40ms", got)
	}
}

func TestDoctorLinks(t *testing.T) {
	member := func(id, host, source string) cache.Member {
		return cache.Member{ID: id, Node: id, Host: host, Service: "s", Endpoint: "A", Addr: "10.0.0." + id + ":1", Source: source, Receive: true}
	}
	st := cache.Status{Host: "h1", Service: "s", Endpoints: []cache.EndpointStatus{{Endpoint: "A", ID: "1", Cluster: "default", Group: "224.0.0.1:6780",
		Members: []cache.Member{member("1", "h1", "self"), member("2", "h2", "multicast")},
		Matrix:  []cache.Row{{ID: "1", Up: []string{}, Down: map[string]string{"2": "no answer"}}}}}}
	if got := links([]cache.Status{st}).Run(t.Context()); len(got) > 0 {
		t.Errorf("the check of the links found %+v, want no confirmation", got)
	}
	got := reportedBy(st)
	if len(got) != 1 || got[0].Check != health.CheckLinks || got[0].Saw != "no link to h2/s" || !strings.Contains(got[0].Details[0], "no answer") || !slices.Contains(got[0].About, "10.0.0.2:1") {
		t.Errorf("found %+v, want the missing link with its reason and address", got)
	}
}

// reportedBy returns the findings for a node's verdict, after it has passed through JSON.
func reportedBy(st cache.Status) []doctor.Finding {
	var verdict health.Status
	text, _ := json.Marshal(health.Evaluate(&st, health.ReportOf(&st, nil)))
	_ = json.Unmarshal(text, &verdict) // after an error, the caller misses the findings
	return findingsOf(&verdict, nil, nil)
}

// The doctor lists the problems of its own host. Those of a peer, advice and a passing warning do not change its exit status.
func TestDoctorSelectsFromTheVerdict(t *testing.T) {
	verdict := health.Status{
		Problems: []health.Problem{{Code: health.Differ, Level: health.Failure}, {Code: cache.FaultSettings, Level: health.Failure}, {Code: "of-a-newer-peer"},
			{Code: cache.FaultDisk, Hosts: []string{"here"}}, {Code: health.MemoryRefusing, Hosts: []string{"peer"}}},
		Hosts:    []health.Host{{Name: "here", Self: true}, {Name: "peer"}},
		Warnings: []health.Problem{{Code: health.NoWitness}, {Code: health.SlowRequests}, {Code: health.Evicting, Lasted: minWarningAge}},
	}
	var got []string
	for _, f := range findingsOf(&verdict, nil, nil) {
		got = append(got, f.Check+" "+f.Code+" "+f.Severity.String())
	}
	want := []string{"health differ failure", "regions settings warning", "health of-a-newer-peer warning", "persistence disk warning", "health evicting warning"}
	if !slices.Equal(got, want) {
		t.Errorf("findings = %q, want %q", got, want)
	}
}
