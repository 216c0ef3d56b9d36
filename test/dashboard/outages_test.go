// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"os/exec"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/sqltest"
)

var allViews = []string{"nodes", "history", "activity", "memory", "mesh", "regions", "keys", "changes", "overview"}

// A watchedPage is the dashboard of one host. It records the failures that the page catches and shows,
// which reach no console and disappear with the next update.
type watchedPage struct {
	*tab
	door *door
}

func watchDashboard(t *testing.T, b *browser, socket string) watchedPage {
	p := watchedPage{b.tab(), showSocket(t, socket)}
	p.open(p.door.url()+"dashboard/", 1280, 900, false, false)
	p.watchUpdates()
	return p
}

func (p *tab) watchUpdates() {
	p.run(`window.failedUpdates = new Set()
		new MutationObserver(changes => {
			for (const node of changes.flatMap(c => [...c.addedNodes])) {
				if (/Update failed|Connection lost|Cannot read|is not a function|undefined|NaN/.test(node.textContent)) failedUpdates.add(node.textContent)
			}
		}).observe(document.body, {childList: true, subtree: true})`)
}

// expectNoFailure checks that no script and no update has failed since watchUpdates.
func (p watchedPage) expectNoFailure(when string) {
	p.t.Helper()
	var failed []string
	if err := p.eval(`[...failedUpdates]`, &failed); err != nil || len(failed) > 0 {
		p.t.Fatalf("%s, the page showed %.400q, %v; want no failure", when, failed, err)
	}
	clean(p.t, p.tab, p.door)
}

// visit opens each of the views, and waits for its content.
func (p watchedPage) visit(when string, views ...string) {
	p.t.Helper()
	for _, view := range views {
		p.run(`location.hash = "#` + view + `"`)
		p.wait(loaded(view))
		p.expectNoFailure(when + ", in the view " + view)
	}
}

// startPair starts two hosts as the guide does, with one key.
func startPair(t *testing.T) *process.Cluster {
	program, err := exec.LookPath("lateral")
	if err != nil {
		t.Fatal(err)
	}
	c := process.Start(t, process.Options{Program: program})
	c.Hosts[0].Client().Expect("OK", "SET", "greeting", "hello")
	return c
}

func socketOf(h *process.Host) string { return h.Path("run/lateral.sock") }

const unhealthy = verdictText + `.includes("Unhealthy")`

// The dashboard of the recommended cluster follows each failure and recovery without a script error or a
// failed update.
func TestDashboardFollowsOutages(t *testing.T) {
	t.Parallel()
	b, c := chromium(t), startPair(t)
	own, other, witness := c.Hosts[0], c.Hosts[1], c.AddWitness()
	witness.Boot()
	own.AwaitHealthy()
	p := watchDashboard(t, b, socketOf(own))
	p.wait(healthy + "&&" + shows("#status-hosts", witness.Name+` witness ready`))

	for _, outage := range []struct {
		name       string
		begin, end func()
	}{
		{"a killed replica", other.Kill, other.Boot},
		{"a killed primary", func() { own.Lateral("failover", other.Name); other.Kill() }, other.Boot},
		{"a killed witness", witness.Kill, witness.Boot},
		{"a disconnected replica", func() { c.Isolate(other) }, c.Lab.Heal},
		{"a frozen replica", other.Pause, other.Resume},
		{"a disconnection of the page's own host", func() { c.Isolate(own) }, c.Lab.Heal},
	} {
		outage.begin()
		p.wait(unhealthy + `&& document.querySelector("#problems .bad") && document.querySelector("#tile-mesh:not(.level0)")`)
		p.visit("with "+outage.name, "nodes", "mesh", "history", "overview")
		outage.end()
		own.AwaitHealthy()
		p.wait(healthy)
		p.expectNoFailure("after " + outage.name)
	}
	p.visit("after all outages", allViews...)
	p.do("Page.navigate", object{"url": "about:blank"})

	p = watchDashboard(t, b, socketOf(witness))
	p.wait(healthy + "&&" + shows("#status-hosts", witness.Name+` \(this\) witness ready`))
	p.visit("on the witness", "nodes", "history", "mesh", "regions", "keys", "changes", "overview")
}

// The views of a real light host, in a cluster with a real SQL witness, work while that witness is up and down.
func TestDashboardWithALightHostAndTheSQLWitness(t *testing.T) {
	t.Parallel()
	b, c := chromium(t), startPair(t)
	server := c.AddSQLWitness(sqltest.PostgreSQL)
	light := c.AddLightHost()
	light.Boot()
	light.Client().Expect("hello", "GET", "greeting")

	p := watchDashboard(t, b, socketOf(light))
	p.wait(shows("#status-hosts", light.Name+` \(this\) light host`))
	p.visit("on a light host", allViews...)
	p.do("Page.navigate", object{"url": "about:blank"})

	p = watchDashboard(t, b, socketOf(c.Hosts[0]))
	p.wait(shows("#status-hosts", `light host.* SQL witness ready`))
	p.visit("with the SQL witness", allViews...)
	server.Stop()
	p.wait(shows("#status-hosts", `SQL witness failing`))
	p.visit("without the SQL witness", "nodes", "mesh", "history", "overview")
}

// The page tells the truth about one host's keys, clients and memory.
func TestDashboardOfKeysClientsAndFullMemory(t *testing.T) {
	t.Parallel()
	b, c := chromium(t), startPair(t)
	own := c.Hosts[1]
	client := own.Client()
	client.Expect("OK", "MSET", "a b", "1", "a  b", "2", "a b ", "3")
	p := watchDashboard(t, b, socketOf(own))

	// Keys that differ in their spaces look different, and a deleted key is gone when the user returns.
	p.visit("at the start", "keys")
	p.wait(shows("#keys-said", `^4 keys .* Listed at \d`))
	for _, name := range []string{"a b", "a␣␣b", "a b␣", "greeting"} {
		click(p.tab, name)
	}
	p.wait(shows("#element", "hello"))
	p.visit("at the start", "memory")
	client.Expect("#1", "DEL", "greeting")
	p.run(`location.hash = "#keys"`)
	p.wait(shows("#keys-said", `^3 keys`) + "&&" + shows("#element", "no such key"))
	p.noted() // The browser logs the status 404 of the deleted key.

	// Choosing a database replaces its link, which must not drop the keyboard's focus.
	p.visit("at the start", "memory")
	p.run(`{ const link = document.querySelector("#top-regions button"); link.focus(); link.click() }`)
	p.wait(`document.activeElement.matches("#memory-form select")`)

	// A phone shows the tables of hosts without scrolling sideways, and the events before the plots.
	p.do("Emulation.setDeviceMetricsOverride", object{"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": true})
	for _, view := range []string{"overview", "mesh", "nodes", "history"} {
		p.visit("on a phone", view)
		p.wait(`[...document.querySelectorAll(".scroll:has(> .cards)")].every(e => e.scrollWidth <= e.clientWidth)`)
		within(t, p.tab, 390, view)
		p.saveForReview("phone-" + view + ".png")
	}
	p.wait(`document.querySelector("#events").getBoundingClientRect().top < document.querySelector("#charts").getBoundingClientRect().top`)
	p.do("Emulation.setDeviceMetricsOverride", object{"width": 1280, "height": 900, "deviceScaleFactor": 1, "mobile": false})

	// Neither an endless script nor full memory is a problem of the network, or a loss of data.
	onlyRequestsFail := `document.querySelector("#tile-speed.level2") && document.querySelector("#tile-mesh.level0") && document.querySelector("#tile-loss.level0")`
	client.Run("CONFIG SET busy-reply-threshold 500")
	script := c.Hosts[0].Client()
	script.Send("EVAL", "while true do end", "0")
	p.visit("with a script", "nodes")
	p.wait(shows("#clients", `EVAL .*running for [1-9]`))
	p.visit("with a script", "overview")
	p.wait(unhealthy + "&&" + onlyRequestsFail)
	p.visit("with a script", "history")
	p.wait(shows("#events", `a script on .* has exceeded busy-reply-threshold`))
	p.visit("with a script", "overview")
	c.Hosts[0].Client().Expect("OK", "SCRIPT", "KILL")
	script.Receive()

	client.Until("OK", "CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory-db0", "1mb")
	for i := range 20 { // The last of these writes are refused.
		client.Do("SET", strings.Repeat("k", i+1), strings.Repeat("v", 100<<10))
	}
	p.wait(unhealthy + "&&" + tile("speed", "Limit reached") + "&&" + onlyRequestsFail)
	p.expectNoFailure("with full memory")
}
