// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

// A fleet simulates the status and the peers of a light host, which caches keys instead of storing a full replica.
type fleet struct {
	crowd
	status cache.Status
}

func (f *fleet) Status() cache.Status { return f.status }

// add adds a simulated host. The host reports its status and, unless lacksInsight is set,
// one hot key and its memory usage.
func (f *fleet) add(listed cache.HostStatus, report health.Host, lacksInsight bool) {
	host := listed.Name
	listed.Name, listed.State = host+"/lateral", cache.HostCurrent
	if listed.Light {
		f.status.Order.LightHosts = append(f.status.Order.LightHosts, listed)
	} else {
		f.status.Order.Hosts = append(f.status.Order.Hosts, listed)
	}
	f.status.Endpoints[0].Members = append(f.status.Endpoints[0].Members, cache.Member{Host: host, Service: "lateral"})
	report.State, report.Reported, report.Version = health.StateReady, true, "1.0"
	answer := object{"report": health.Report{Host: report}, "load": history.Load{Data: report.Memory, DataLimit: report.MemoryLimit}}
	if !lacksInsight {
		busy := object{"region": "RespDB0", "key": []byte("page:home"), "rate": 10}
		answer["insight"] = object{"activity": object{"reads": object{"rate": 20, "keys": []object{busy}}},
			"usage": history.Usage{Total: history.Amount{Keys: int64(report.Keys), Bytes: report.Memory}, Scanned: int64(report.Keys)}}
	}
	ask := func(context.Context, []byte) ([]byte, error) { return json.Marshal(answer) }
	f.links = append(f.links, history.Link{Peer: listed.Name, Node: cache.NodeID(len(f.links) + 2), Ask: ask})
}

// newFleet returns a cluster with a primary, a replica, a witness and 97 light hosts. The light host
// app1 serves the dashboard.
func newFleet() *fleet {
	own := cache.HostStatus{Name: "app1/lateral", State: cache.HostCurrent, Self: true, Light: true}
	f := &fleet{status: cache.Status{Host: "app1", Service: "lateral", Now: time.Now(), Endpoints: make([]cache.EndpointStatus, 1),
		Regions: []cache.RegionStatus{{Region: "RespDB0", Mode: "ordered", Elements: 40, Ready: true}},
		Order: &cache.OrderStatus{Primary: "db1/lateral", LightHosts: []cache.HostStatus{own},
			Light: &cache.LightStatus{Leased: true, LocalReads: 500, RelayedReads: 500}}}}
	f.status.Endpoints[0].Members = []cache.Member{{Host: "app1", Service: "lateral"}}
	full := health.Host{Keys: 50_000, Memory: 2 << 30, MemoryLimit: 8 << 30, OnDisk: true}
	f.add(cache.HostStatus{Name: "db1", Primary: true, Votes: true}, full, false)
	f.add(cache.HostStatus{Name: "db2", Votes: true}, full, false)
	f.add(cache.HostStatus{Name: "small", Witness: true, Votes: true}, health.Host{}, true)
	for i := 2; i <= 97; i++ {
		light := &cache.LightStatus{Leased: i != 50, LocalReads: 900, RelayedReads: 100}
		f.add(cache.HostStatus{Name: fmt.Sprint("app", i), Light: true}, health.Host{Keys: 40, Clients: 2, Memory: 63 << 20, MemoryLimit: 64 << 20, Light: light}, i == 7)
	}
	return f
}

// openDashboard serves the fleet's dashboard, and opens it in a tab.
func (f *fleet) openDashboard(t *testing.T, p *tab) {
	m, view := history.New("app1/lateral", "test", f), web.NodeView(f.status, cache.MeshStatus{Complete: true})
	view.Redis = true
	var running sync.WaitGroup
	running.Go(func() { m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	front := web.Front{Dashboard: &web.Dashboard{History: m, Look: func(context.Context) web.View { return view }}}
	d := newDoor(t, front.Handler())
	p.open(d.url()+"dashboard/", 1280, 900, false, false)
}

// In a cluster of 100 hosts, the first screen shows the hosts that store the data and the hosts that
// have problems.
func TestDashboardOfLightHosts(t *testing.T) {
	p, f := chromium(t).tab(), newFleet()
	f.openDashboard(t, p)
	p.wait(shows("#figures", `100 of 100 ready 97 light, 89 % local reads Memory for keys 2.0 GiB of 8.0 GiB Keys 50,000 `))
	p.wait(shows("#status-hosts tbody", `^app50 light host, 90 % .* db1 primary .* db2 replica .* small witness .* app1 \(this\) light host, 50 % local reads .* `+
		`95 more hosts light host, 90 % local reads ready 5.8 GiB of 5.9 GiB, 98 % 3,800 190 `))
	p.wait(`document.querySelector("#status").getBoundingClientRect().bottom < innerHeight`)
	if *pictures {
		p.save("light.png")
	}

	p.run(`location.hash = "#nodes"`)
	p.wait(`document.querySelectorAll("#loads tbody tr").length === 100 &&` + shows("#loads tbody", `^app50 light host, 90 % local reads ready .* db1 primary ready .* small .* app1 \(this\)`))
	p.run(`const name = document.querySelector("#hosts-filter input"); name.value = "app64"; name.dispatchEvent(new Event("input", {bubbles: true}))`)
	p.wait(`document.querySelectorAll("#loads tbody tr").length === 1 &&` + shows("#loads tbody", `^app64 `))

	p.run(`location.hash = "#activity"`)
	p.wait(shows("#top-read", `^page:home database 0, app10 10/s, app11 10/s, app12 10/s, and 94 more 970/s$`))
	p.wait(shows("#activity-notes", `^No data from app7: it cannot report this$`))
	p.run(`location.hash = "#memory"`)
	p.wait(shows("#memory-said", `^On db2 at \S+: 50,000 keys`))
	p.do("Page.navigate", object{"url": "about:blank"})
	if _, problems := p.noted(); len(problems) > 0 {
		t.Errorf("unexpected console messages: %.400q", problems)
	}
}

func TestDashboardListsTheSQLWitness(t *testing.T) {
	p, f := chromium(t).tab(), newFleet()
	f.status.Order.SQLWitness = &cache.SQLWitnessStatus{Server: "mysql://<b>@db/witness?charset=utf8", Used: true,
		Hosts: []cache.SQLWitnessHost{{Name: "db1/lateral", State: cache.SQLWitnessFailing}}}
	f.openDashboard(t, p)
	p.wait(shows("#status-hosts tbody", ` mysql://<b>@db/witness SQL witness failing – `))
	p.run(`location.hash = "#nodes"`)
	p.wait(shows("#loads tbody", ` mysql://<b>@db/witness SQL witness failing – `))
}
