// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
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
	got := clocks([]cache.Status{st}).Run(t.Context())
	if len(got) != 2 || got[0].Saw != "the clock of h3 is 2s behind this host's, with which 1 of 3 other hosts agree" || got[1].Saw != "the clock of h4 is 300ms ahead of this host's, with which 1 of 3 other hosts agree" ||
		got[0].Run != nil || !strings.HasPrefix(got[0].Do, "on h3, set the clock") || got[0].Severity != doctor.Warning || got[0].Why == "" || got[0].Do == "" {
		t.Errorf("found %+v, want warnings about h3 and h4", got)
	}
	ours := []cache.LinkStatus{link("h2", 400*time.Millisecond), link("h3", 410*time.Millisecond)} // both peers agree, so the local clock is wrong
	got = clocks([]cache.Status{{Host: "h1", Endpoints: []cache.EndpointStatus{{Links: ours}}}}).Run(t.Context())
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
	st := cache.Status{Host: "h1", Endpoints: []cache.EndpointStatus{{Endpoint: "A", ID: "1", Cluster: "default", Group: "224.0.0.1:6780",
		Members: []cache.Member{member("1", "h1", "self"), member("2", "h2", "multicast")},
		Matrix:  []cache.Row{{ID: "1", Up: []string{}, Down: map[string]string{"2": "no answer"}}}}}}
	got := links([]cache.Status{st}).Run(t.Context())
	if len(got) != 1 || got[0].Severity != doctor.Warning || got[0].Saw != "0 of 1 links are up" || len(got[0].Details) != 1 || !strings.Contains(got[0].Details[0], "no answer") {
		t.Errorf("found %+v, want a warning about the missing link", got)
	}
}
