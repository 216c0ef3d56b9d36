// SPDX-License-Identifier: Apache-2.0

//go:build ci

package dashboard

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/history"
)

// A crowd is a history.Source with simulated peers.
type crowd struct {
	history.Source
	links []history.Link
}

func (crowd) Now() time.Time            { return time.Now() }
func (crowd) Regions() []history.Region { return nil }

func (c crowd) Endpoints() []history.Endpoint {
	return []history.Endpoint{{Heartbeat: time.Second, Stable: cache.StableStatus{Known: true}, Links: c.links}}
}

func simulatedPeer(n int) history.Link {
	name := fmt.Sprintf("host%d/web", n)
	return history.Link{Peer: name, Node: cache.NodeID(n), Ask: func(_ context.Context, request []byte) ([]byte, error) {
		var r struct{ Query struct{ From, Points int } }
		if err := json.Unmarshal(request, &r); err != nil || r.Query.Points == 0 {
			return []byte("{}"), err
		}
		values := make([]float32, r.Query.Points)
		for i := range values {
			values[i] = float32(1 + i*n%17)
		}
		data, _ := binary.Append(nil, binary.LittleEndian, values)
		series := object{"up ": data, "process ": data, "sent ": data}
		for i := range 8 {
			for _, metric := range []string{"gets Region", "writes Region", "size Region", "lost Region", "delay host"} {
				series[fmt.Sprint(metric, (2*n+i)%200)] = data
			}
		}
		event := history.Finding{Kind: "mark", Subject: name, Saw: name + " started", Since: int64(r.Query.From + 30*n)}
		return json.Marshal(object{"reports": []object{{"member": name, "series": series, "events": []history.Finding{event}}}})
	}}
}

// With 100 endpoints and 200 regions, the number of DOM elements, which determines rendering time,
// stays bounded. The browser's CPU time is only logged.
func TestDashboardLarge(t *testing.T) {
	p := chromium(t).tab()
	var c crowd
	st := cache.Status{Host: "host0", Service: "web", Now: time.Now(), Endpoints: make([]cache.EndpointStatus, 1)}
	for i := range 100 {
		c.links = append(c.links, simulatedPeer(i))
		st.Endpoints[0].Members = append(st.Endpoints[0].Members, cache.Member{Host: fmt.Sprint("host", i), Service: "web", Addr: fmt.Sprint("host", i, ":1")})
	}
	for i := range 200 {
		st.Regions = append(st.Regions, cache.RegionStatus{Region: fmt.Sprint("Region", i)})
	}
	c.links = c.links[1:]
	m, view := history.New("host0/web", "test", c), web.NodeView(st, cache.MeshStatus{Complete: true})
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	front := web.Front{Dashboard: &web.Dashboard{History: m, Look: func(context.Context) web.View { return view }}}
	d := newDoor(t, front.Handler())
	p.open(d.url()+"dashboard/#changes", 1280, 900, false, false)
	p.do("Performance.enable", object{"timeDomain": "threadTicks"})
	for _, step := range [][3]string{
		{"overview", `location.hash = "#overview"`, `document.querySelector("#load .plot") && document.querySelector("#tile-mesh").textContent.includes("100 nodes")`},
		{"regions", `location.hash = "#regions"`, `document.querySelectorAll("#regions-table tbody tr").length === 200`},
		{"mesh", `location.hash = "#mesh"`, `document.querySelectorAll("#hosts tbody tr").length === 100`},
		{"history", `location.hash = "#history"`, `document.querySelectorAll("#events details").length === 100`},
		{"30 frames of the cursor", `(async () => { for (let i = 0; i < 30; i++) {
			document.querySelector("#charts .area").dispatchEvent(new KeyboardEvent("keydown", {key: "ArrowLeft"}))
			await new Promise(requestAnimationFrame)
		} })()`, `document.querySelectorAll("*").length < 12000 && document.querySelectorAll("#charts [data-chart=reads] .stroke").length === 6`},
	} {
		before := p.cpuSeconds()
		p.run(step[1])
		p.wait(step[2])
		p.run(`new Promise(done => requestAnimationFrame(() => setTimeout(done)))`)
		t.Logf("%s: %.0f ms of the main thread", step[0], 1000*(p.cpuSeconds()-before))
	}
	clean(t, p, d)
}

func (p *tab) cpuSeconds() float64 {
	var all struct {
		Metrics []struct {
			Name  string
			Value float64
		}
	}
	p.must(p.session, "Performance.getMetrics", nil, &all)
	for _, m := range all.Metrics {
		if m.Name == "TaskDuration" {
			return m.Value
		}
	}
	p.t.Fatal("Chromium reports no TaskDuration")
	return 0
}
