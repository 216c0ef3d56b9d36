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

// The printed connectivity matrix marks a link as missing only if the two members should be connected. Two send-only
// members need no link.
func TestGroupMatrix(t *testing.T) {
	member := func(id, host string, receive bool) cache.Member {
		return cache.Member{ID: id, Host: host, Service: "gw", Endpoint: "L", Addr: host + ":1", PID: 7, Node: id, Source: "self", Receive: receive}
	}
	a, b, c := member("a", "h1", true), member("b", "h2", true), member("c", "h3", false)
	d := member("d", "h4", false)
	st := cache.Status{Endpoints: []cache.EndpointStatus{{Endpoint: "L", ID: "a", Cluster: "x", Group: "224.0.0.1:1", Members: []cache.Member{a, b, c, d},
		Matrix: []cache.Row{{ID: "a", Up: []string{"b"}, Down: map[string]string{"c": "refused"}}, {ID: "b", Up: []string{"a", "c", "d"}}, {ID: "c", Up: []string{"b"}}, {ID: "d", Up: []string{"b"}}}}}}
	gs := health.Of(st).Groups()
	if len(gs) != 1 || gs[0].Expected != 5 || gs[0].Present != 3 {
		t.Fatalf("groups = %+v, want one with 3 of 5 links", gs)
	}
	var out bytes.Buffer
	printGroup((&console.Screen{Writer: &out}), gs[0])
	want := []string{"group 224.0.0.1:1 in cluster x: 3 of 5 links", "1  2  3  4", "1  h1/gw L :1 pid 7  ·  ✓  ✗  ✗",
		"2  h2/gw L :1 pid 7  ✓  ·  ✓  ✓", "3  h3/gw L :1 pid 7  ✗  ✓  ·  –", "4  h4/gw L :1 pid 7  ✗  ✓  –  ·"}
	for i, line := range strings.Split(strings.TrimSpace(out.String()), "\n") {
		if strings.TrimSpace(line) != want[i] {
			t.Errorf("line %d: %q, want %q", i, line, want[i])
		}
	}
}
