// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

// A little is a fake cluster with one multicast group. up lists the links that each member reports.
type little struct {
	members []cache.Member
	up      map[string]string // "a": "bc" means that a reports links to b and c
}

func newLittle(ids string) *little {
	l := &little{up: map[string]string{}}
	for i, id := range strings.Split(ids, "") {
		l.members = append(l.members, cache.Member{ID: id, Node: id, Host: "h" + id, Service: "s", Endpoint: "E", Addr: fmt.Sprintf("10.0.0.%d:1", i+1), PID: i + 1, Receive: true})
		l.up[id] = strings.ReplaceAll(ids, id, "")
	}
	return l
}

// cut makes member a stop reporting its link to b. The report of b is unchanged.
func (l *little) cut(a, b string) { l.up[a] = strings.ReplaceAll(l.up[a], b, "") }

func (l *little) ids() (ids string) {
	for _, m := range l.members {
		ids += m.ID
	}
	return ids
}

// says returns the status that a member would report.
func (l *little) says(id string) inspect.Answer {
	e := cache.EndpointStatus{Endpoint: "E", ID: id, Cluster: "c", Group: "g", Security: cache.Security{Secrets: []string{"f"}}}
	now := time.Unix(1_800_000_000, 0)
	for _, m := range l.members {
		if m.Heard = now; m.ID == id {
			m.Source = "self"
		}
		e.Members = append(e.Members, m)
		row := cache.Row{ID: m.ID, Heard: now}
		for _, o := range strings.Split(l.up[m.ID], "") {
			if o != "" {
				row.Up = append(row.Up, o)
			}
		}
		e.Matrix = append(e.Matrix, row)
		if strings.Contains(l.up[id], m.ID) {
			e.Links = append(e.Links, cache.LinkStatus{PeerID: m.ID, Protocol: "mesh", Lag: cache.Lag{Millis: 7, Changes: 3, Regions: map[string]cache.RegionLag{"R": {Changes: 2, Millis: 5}}}, Behind: cache.Behind{Heard: 900}})
		}
	}
	st := cache.Status{Host: "h" + id, Service: "s", Node: id, PID: strings.Index(l.ids(), id) + 1, Now: now, Endpoints: []cache.EndpointStatus{e},
		Regions: []cache.RegionStatus{{Region: "R", Mode: "invalidate", Ready: true, Stats: cache.Stats{Hits: 3, AuxHits: 1, Misses: 3, Expired: 1, Gaps: 2}}}}
	return inspect.Answer{Client: web.NewClient("s", ""), Status: st}
}

// drawn formats the dashboard's link matrix row by row, using the first letter of each cell's state.
func drawn(v web.View) string {
	var rows []string
	for _, r := range v.Grids[0].Rows {
		var b strings.Builder
		for _, c := range r {
			b.WriteString(c.State[:1])
		}
		rows = append(rows, b.String())
	}
	return strings.Join(rows, " ")
}

func TestViewComplete(t *testing.T) {
	v := newView([]inspect.Answer{newLittle("abc").says("a")})
	if !v.Complete || v.Expected != 3 || v.Present != 3 || drawn(v) != "suu usu uus" || len(v.Missing) != 0 || len(v.Problems) != 0 {
		t.Fatalf("view = %+v, want 3 of 3 links and no warnings", v)
	}
	rows := v.Grids[0].Rows
	if c := rows[0][1]; *c.Lag != 7 || c.Changes != 3 || c.Most || c.Protocol != "mesh" { // a reports its own lag
		t.Errorf("cell a to b = %+v, want an exact lag of 7 and 3 changes", c)
	}
	if c := rows[1][0]; *c.Lag != 900 || !c.Most { // estimated from what a last heard from b
		t.Errorf("cell b to a = %+v, want an upper bound of 900", c)
	}
	if c := rows[1][2]; c.Lag != nil { // neither b nor c was queried
		t.Errorf("cell b to c = %+v, want no lag", c)
	}
	r := v.Regions[0]
	if r.Hits != 4 || r.Gets != 7 || r.Lag != 5 || r.Changes != 2 || r.Trouble != "2 gaps" || !r.Here || r.Service != "ha/s" {
		t.Errorf("region = %+v, want 4 hits of 7 gets, lag 5, 2 changes and 2 gaps on ha/s", r)
	}
	if len(v.Hosts) != 3 || v.Hosts[0].Name != "ha" || !v.Hosts[0].Services[0].Asked || v.Hosts[1].Services[0].Asked || v.Hosts[1].Services[0].Up != 2 {
		t.Errorf("hosts = %+v, want 3, with only ha queried", v.Hosts)
	}
}

// The dashboard shows a missing link in both directions, with a reason and advice.
func TestViewMissing(t *testing.T) {
	for _, c := range []struct {
		name  string
		asked string
		cuts  string // links to remove; "ab" means that a no longer reports its link to b
		drawn string
	}{
		{"killed", "a", "ac bc ca cb", "sum usm mms"},
		{"killed, its neighbour here", "ab", "ac bc ca cb", "sum usm mms"},
		{"one way", "ab", "ab", "smu msu uus"},
		{"one pair", "a", "bc cb", "suu usm ums"},
		{"cut off from all", "a", "ab ba ac ca bc cb", "smm msm mms"},
	} {
		l := newLittle("abc")
		for _, cut := range strings.Fields(c.cuts) {
			l.cut(cut[:1], cut[1:])
		}
		var answers []inspect.Answer
		for _, id := range strings.Split(c.asked, "") {
			answers = append(answers, l.says(id))
		}
		v := newView(answers)
		if v.Complete || drawn(v) != c.drawn || len(v.Missing) != v.Expected-v.Present {
			t.Errorf("%s: %s, %d missing, complete %v; want %s, incomplete", c.name, drawn(v), len(v.Missing), v.Complete, c.drawn)
		}
		for _, m := range v.Missing {
			if m.Reason == "" || !strings.Contains(m.Remedy, health.LinkRemedy) {
				t.Errorf("%s: %s – %s: %s; do: %s; want a reason and the remedy %q", c.name, m.From, m.To, m.Reason, m.Remedy, health.LinkRemedy)
			}
		}
	}
}

// The dashboard reports an incomplete mesh if a local service does not respond, and shows why a service is not ready.
func TestViewIncomplete(t *testing.T) {
	l := newLittle("abc")
	v := newView([]inspect.Answer{l.says("a"), {Client: web.NewClient("mail", ""), Err: errors.New("timed out")}})
	if v.Complete {
		t.Error("complete, though a service does not answer")
	}
	if h := v.Hosts[0]; h.Name != "ha" || len(h.Services) != 2 || h.Services[1].Error != "timed out" {
		t.Errorf("hosts = %+v, want a timed-out second service on ha", v.Hosts)
	}
	a := l.says("a")
	a.Status.Regions[0].Ready, a.Status.Regions[0].Unready = false, "syncing 42 %"
	v = newView([]inspect.Answer{a})
	if len(v.Problems) != 1 || !strings.Contains(v.Problems[0].Text, "syncing 42 %") || v.Hosts[0].Services[0].Unready[0] != "region R: syncing 42 %" {
		t.Errorf("warnings = %+v, host = %+v; want both to report the sync", v.Problems, v.Hosts[0])
	}
}

// An endpoint without a secret gets exactly one warning, whose kind depends on whether it is open to the network.
func TestViewSecret(t *testing.T) {
	a := newLittle("ab").says("a")
	a.Status.Endpoints[0].Security = cache.Security{Open: "no cluster secret: whoever reaches it …"}
	v := newView([]inspect.Answer{a})
	if len(v.Problems) != 1 || v.Loopback || v.Problems[0].Text != "endpoint E: no cluster secret: whoever reaches it …" {
		t.Errorf("warnings = %+v, want one about the secret", v.Problems)
	}
	a.Status.Endpoints[0].Security = cache.Security{}
	if v = newView([]inspect.Answer{a}); len(v.Problems) != 0 || !v.Loopback {
		t.Errorf("warnings = %+v, loopback = %t; want none, and true", v.Problems, v.Loopback)
	}
}

// With more than MaxGrid members, the dashboard omits the link matrix, but still shows link counts and missing links.
func TestViewLarge(t *testing.T) {
	var ids strings.Builder
	for i := range web.MaxGrid + 1 {
		ids.WriteRune(rune('A' + i))
	}
	l := newLittle(ids.String())
	l.cut("B", "C")
	v := newView([]inspect.Answer{l.says("A")})
	if g := v.Grids[0]; g.Rows != nil || len(g.Members) != web.MaxGrid+1 || g.Expected-g.Present != 1 || len(v.Missing) != 1 || g.Members[1].Up != g.Members[1].Want-1 {
		t.Errorf("%d of %d links, %d rows, %+v; want one missing link and no matrix", g.Present, g.Expected, len(g.Rows), v.Missing)
	}
}

func TestTreeOf(t *testing.T) {
	number, err := jcs.Make(int32(4711))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		v    cache.Value
		text string
		ok   bool
	}{
		{cache.Value{Bytes: "\xff", Form: cache.FormHash}, "not readable: ", true},
		{number, "4711 (Integer)", true},
		{cache.Value{Bytes: "\xac", Form: cache.FormJava}, "not readable: ", true},
		{cache.Value{Bytes: "plain"}, "", false},
	} {
		if text, ok := valueTree(c.v); ok != c.ok || !strings.HasPrefix(text, c.text) {
			t.Errorf("valueTree(%q) = %q, %v; want %q, %v", c.v.Bytes, text, ok, c.text, c.ok)
		}
	}
}

// The progress of cache regions, with its advice to forget a peer, does not apply to Redis databases.
func TestViewOfDatabasesOmitsTheProgressOfCacheRegions(t *testing.T) {
	for region, want := range map[string]int{"Users": 1, "RespDB0": 0} {
		a := newLittle("ab").says("a")
		a.Status.Regions = []cache.RegionStatus{{Region: region, Mode: "ordered"}}
		a.Status.Endpoints[0].Stable = cache.StableStatus{Holder: "hb/s.E", Known: true, Millis: 9000}
		if got := newView([]inspect.Answer{a}).Stable; len(got) != want {
			t.Errorf("with the region %s, the view has the progress %q, want %d lines", region, got, want)
		}
	}
}
