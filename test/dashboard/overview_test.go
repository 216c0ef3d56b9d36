// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"context"
	"flag"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/testutil/lab"
)

var later = flag.Duration("later", 0, "how long TestDashboardFaults waits before it looks for the faults in the plots")

// With Acks=0, a slow peer stays linked.
const shop = `jcs.auxiliary.LTCP.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.LTCP.attributes.UdpDiscoveryPort=6780
jcs.default.cacheattributes.MaxObjects=1000
jcs.default.cacheattributes.Acks=0
jcs.region.Sessions=LTCP
jcs.region.Catalog=LTCP
jcs.region.Carts=LTCP
jcs.region.Carts.cacheattributes.MaxObjects=20
`

// traffic sends reads and writes to a service until ctx is cancelled. It ignores errors, because the
// service may be killed.
func traffic(ctx context.Context, socket string) {
	c := web.NewClient("groupware", socket)
	defer c.Close()
	for i := 0; ctx.Err() == nil; i++ {
		key := fmt.Sprint([]string{"product:", "price:", "stock:"}[i%3], i*i%211)
		c.Do(ctx, cache.Command{Op: cache.Put, Region: "Sessions", Key: fmt.Sprintf("session:%04x", i%800*77), Value: cache.Value{Bytes: strings.Repeat("s", 200+i%300)}})
		c.Do(ctx, cache.Command{Op: cache.Get, Region: "Catalog", Key: "product:0"})
		if rep, _ := c.Do(ctx, cache.Command{Op: cache.Get, Region: "Catalog", Key: key}); !rep.Found {
			c.Do(ctx, cache.Command{Op: cache.Put, Region: "Catalog", Key: key, Value: cache.Value{Bytes: strings.Repeat("c", i*37%4000>>(i%3))}})
		}
		sleep.For(ctx, time.Duration(200+80*math.Sin(float64(i)/150))*time.Millisecond)
	}
}

func tile(topic, headline string) string {
	return fmt.Sprintf(`/%s/.test(document.querySelector("#tile-%s .headline").textContent)`, headline, topic)
}

// plotted returns a JavaScript condition that is true if the labelled line reaches the upper half of
// its chart.
func plotted(chart, label string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("#charts [data-chart=%s] .series bdi")].some((b, i) => b.textContent === %q &&
		b.closest(".plot").querySelectorAll(".stroke")[i].getBBox().y <= 50)`, chart, label)
}

// Each of four faults appears on the overview page. After the first host is killed, another host's history still plots the missing links, evictions and delays.
// Detection times are only logged; TestFaults in package history checks them in virtual time.
func TestDashboardFaults(t *testing.T) {
	t.Parallel()
	b := chromium(t)
	net := lab.New(t, lab.Options{Hosts: 3})
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	started := time.Now()
	var sockets [3]string
	var procs [3]*lab.Proc
	for i, h := range net.Hosts {
		sockets[i], procs[i] = serveOn(t, h, 57462, shop)
		load.Go(func() { traffic(ctx, sockets[i]) })
	}
	d, p := showSocket(t, sockets[0]), b.tab()
	p.open(d.url(), 1280, 900, false, false)
	fault := func(name, visible string, cause func()) {
		p.wait(tile("mesh", "All links up") + "&&" + tile("speed", "No problem"))
		cause()
		began := time.Now()
		p.wait(visible)
		t.Logf("%s: visible after %v", name, time.Since(began).Round(10*time.Millisecond))
	}
	fault("slow peer", tile("speed", "Slow peer"), func() { net.Hosts[1].Wire(lab.Wire{Delay: 200 * time.Millisecond}) })
	p.wait(`[...document.querySelectorAll("#recent [data-topic=speed] small")].some(e => e.textContent)`) // wait until the fault has lasted for a whole sample
	net.Heal()
	fault("one-way partition", tile("mesh", "Link stalled|Links missing"), func() { net.Block(net.Hosts[1], net.Hosts[2]) })
	oneWay(t, p)
	net.Heal()
	c := web.NewClient("groupware", sockets[1])
	defer c.Close()
	evict := func() {
		for i := range 60 {
			if _, err := c.Do(ctx, cache.Command{Op: cache.Put, Region: "Carts", Key: fmt.Sprint("cart:", i), Value: cache.Value{Bytes: "3 items"}}); err != nil {
				t.Fatal(err)
			}
		}
	}
	fault("eviction", tile("loss", "Evicting"), evict)
	p.run(`document.querySelector("#tile-loss .why").click()`)
	p.wait(`document.querySelector("#problems").innerText.includes("raise MaxObjects or MaxBytes of Carts")`)
	fault("killed service", tile("mesh", "Links missing"), procs[2].Kill)
	p.wait(shows("#status-hosts", `oxgw03/groupware \S+ unreachable`) + "&&" + shows("#problems .bad", `oxgw03`))
	p.run(`(f => { f.elements.region.value = "Carts"; f.elements.key.value = "cart:0"; f.requestSubmit() })(document.querySelector("#why-form"))`)
	p.wait(`document.querySelector("#why-answer").textContent.includes("may have been evicted") && document.querySelector("#doctor").hidden`)
	serveOn(t, net.Hosts[2], 57462, shop)
	procs[1].Signal(syscall.SIGHUP)
	p.wait(tile("mesh", "All links up"))
	clean(t, p, d)
	p.do("Page.navigate", object{"url": "about:blank"})
	sleep.For(ctx, *later)

	procs[0].Kill()
	p.noted()
	d = showSocket(t, sockets[1])
	p.open(fmt.Sprintf("%sdashboard/#history?span=%.0f", d.url(), time.Since(started).Seconds()+30), 1280, 900, true, false)
	for _, line := range [][2]string{{"mesh", "oxgw03/groupware"}, {"loss", "Carts"}, {"speed", "oxgw01/groupware"}} {
		p.wait(plotted(line[0], line[1]))
	}
	p.wait(`["oxgw02/groupware reread its configuration", "oxgw03/groupware started"].every(e => document.querySelector("#events").textContent.includes(e))`)
	zooms(t, p)
	clean(t, p, d)
	top := net.Hosts[1].Run("lateral", "top", "--interval", "50ms", "--runtime-dir", filepath.Dir(sockets[1]))
	if t.Log("\n" + top); !strings.Contains(top, "✗ Links missing") || !strings.Contains(top, "█") {
		t.Error("top does not show the fault")
	}
}

// zooms moves the cursor that all history charts share, and zooms by keyboard and mouse. The selected period must survive a page reload.
func zooms(t *testing.T, p *tab) {
	p.run(`document.querySelector("#spans [value='900']").click()`)
	p.wait(`document.querySelector("#spans [value='900']").ariaPressed === "true"`)
	p.run(`document.querySelector("#charts [data-chart=mesh] .area").focus()`)
	press(p, "End", 35)
	press(p, "ArrowLeft", 37)
	p.wait(`[...document.querySelectorAll("#charts .area")].every(a => a.ariaValueNow < 179) && document.activeElement.innerText.includes("oxgw03/groupware: ")`)
	press(p, "+", 187)
	p.wait(`location.hash.includes("span=225") && document.querySelector("#period").textContent.includes(" 1 s per point")`)
	var box struct{ X, Y, Width float64 }
	if err := p.eval(`document.activeElement.getBoundingClientRect().toJSON()`, &box); err != nil {
		t.Fatal(err)
	}
	for i, kind := range []string{"mousePressed", "mouseMoved", "mouseReleased"} {
		p.do("Input.dispatchMouseEvent", object{"type": kind, "button": "left", "clickCount": 1, "x": box.X + box.Width*(0.5+0.1*float64(i)), "y": box.Y + 20})
	}
	var url string
	p.wait(`location.hash.includes("span=45&")`)
	if err := p.eval(`location.href.replace("#", "?reloaded#")`, &url); err != nil {
		t.Fatal(err)
	}
	p.open(url, 1280, 900, true, false)
	p.wait(`document.querySelector("#charts .area")?.ariaValueMax === "44"`)
}
