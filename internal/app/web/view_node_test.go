// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// NodeView builds the link matrix, hosts and regions from one node's status. Here the node is linked
// with two peers that have no link with each other.
func TestNodeView(t *testing.T) {
	member := func(id, service string, pid int) cache.Member {
		return cache.Member{ID: id, Host: "h", Service: service, Endpoint: "E", Addr: id + ":1", PID: pid, Receive: true}
	}
	party := func(service string) cache.Party { return cache.Party{Host: "h", Service: service, Endpoint: "E"} }
	st := cache.Status{Host: "h", Service: "a", PID: 1, Now: time.Unix(1, 0),
		Regions: []cache.RegionStatus{{Region: "R", Mode: "replicate", Elements: 3, Stats: cache.Stats{Hits: 5, Misses: 2, AuxHits: 1}}},
		Endpoints: []cache.EndpointStatus{{Endpoint: "E", ID: "A", Members: []cache.Member{member("A", "a", 1), member("B", "b", 2), member("C", "c", 3)},
			Links:  []cache.LinkStatus{{PeerID: "B", Lag: cache.Lag{Changes: 7, Millis: 9, Regions: map[string]cache.RegionLag{"R": {Changes: 4, Millis: 8}}}}, {PeerID: "C"}},
			Matrix: []cache.Row{{ID: "B", Up: []string{"A"}}, {ID: "C", Up: []string{"A"}}}}}}
	v := NodeView(st, cache.MeshStatus{Expected: 3, Present: 2, Nodes: 3, Missing: []cache.MissingLink{{From: party("b"), To: party("c"), Reason: "refused"}}})
	var grid []string
	for i, row := range v.Grids[0].Rows {
		line := v.Grids[0].Members[i].Name + ":"
		for _, c := range row {
			line += " " + c.State
			if c.Lag != nil {
				line += fmt.Sprintf("(%d,%d)", *c.Lag, c.Changes)
			}
		}
		grid = append(grid, line)
	}
	if got, want := strings.Join(grid, "; "), "h/a E: self up(9,7) up(0,0); h/b E: up(0,0) self missing; h/c E: up(0,0) missing self"; got != want {
		t.Errorf("link matrix = %s\nwant %s", got, want)
	}
	if g := v.Grids[0]; g.Present != 2 || g.Expected != 3 || v.Complete {
		t.Errorf("view has %d of %d links, want 2 of 3 and incomplete", g.Present, g.Expected)
	}
	if len(v.Hosts) != 1 || len(v.Hosts[0].Services) != 3 || !v.Hosts[0].Services[0].Asked || v.Hosts[0].Services[1].Up != 1 {
		t.Errorf("hosts = %+v, want one host with three services: the first queried, the second with one link", v.Hosts)
	}
	if len(v.Missing) != 1 || v.Missing[0].From != "h/b E" || !v.Loopback {
		t.Errorf("missing links %+v, loopback %t; want one link from h/b E, and true", v.Missing, v.Loopback)
	}
	if r := v.Regions[0]; r.Gets != 7 || r.Hits != 6 || r.Lag != 8 || r.Changes != 4 || !r.Here {
		t.Errorf("region = %+v, want a local region with 7 gets, 6 hits, lag 8 and 4 changes", r)
	}
}
