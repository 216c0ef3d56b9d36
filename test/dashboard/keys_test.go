// SPDX-License-Identifier: Apache-2.0

//go:build ci

package dashboard

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"
)

// writableSocket serves the dashboard of a control socket with full rights.
func writableSocket(t *testing.T, socket string) *door {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	return newDoor(t, &httputil.ReverseProxy{Transport: transport, FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", "lateral"
	}})
}

// valueButton is a JavaScript expression for a button below the open value.
func valueButton(label string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("#element button")].find(b => b.textContent.startsWith(%q))`, label)
}

// setKeys is a script that writes the keys PREFIX1 to PREFIXn.
const setKeys = "for i = 1, tonumber(ARGV[2]) do redis.call('set', ARGV[1] .. i, 'v') end"

// The list of keys, its number, its date and its footer agree after every action, and survive a reload.
func TestKeysAgreeWithTheirLegend(t *testing.T) {
	t.Parallel()
	b, c := chromium(t), startPair(t)
	own, client := c.Hosts[1], c.Hosts[0].Client()
	client.Do("EVAL", setKeys, "0", "many", "1200")
	client.Expect("OK", "SELECT", "1")
	client.Do("EVAL", setKeys, "0", "few", "300")
	client.Expect("OK", "SELECT", "2")
	client.Expect("OK", "MSET", "cart:1", "a", "cart:2", "b", "cart:3", "c", "", "d", "bin\xff", "e", "bin\xfe", "f")
	d, p := writableSocket(t, socketOf(own)), b.tab()
	p.open(d.url()+"dashboard/#keys", 1280, 900, false, false)

	// A new listing has its own footer.
	p.wait(shows("#keys-said", `^1,201 keys`) + "&&" + shows("#keys-list", `1,001 more keys`) + `&& document.querySelector("[name=limit]").disabled`)
	list(p, "RespDB1", "starts", "")
	p.wait(shows("#keys-said", `^300 keys`) + "&&" + shows("#keys-list", ` 100 more keys`))

	// Empty and binary keys can be told apart, and the keyboard gets from a value back to its row.
	list(p, "RespDB2", "starts", "")
	for _, name := range []string{"⟨empty⟩", "bin⟨xFF⟩", "bin⟨xFE⟩", "cart:", "cart:1"} {
		click(p, name)
	}
	p.wait(valueButton("Remove"))
	p.run(valueButton("Back") + ".click()")
	p.wait(`document.activeElement.textContent.startsWith("cart:1")`)

	// A removal takes away its own row, even if another key is opened meanwhile. The list keeps its date.
	p.run(valueButton("Remove") + `.click(); document.querySelector("#confirm-yes").click(); document.querySelector("#keys-list li li:nth-child(2) button").click()`)
	p.wait(shows("#keys-done", `^cart:1 was removed`) + "&&" + shows("#keys-said", `^5 keys .* Listed at \d`) + "&&" +
		shows("#keys-list", `^cart: 2 keys\S* \S+ B cart:2 .* cart:3 `) + "&&" + shows("#keys-list [aria-current]", `^cart:2`) + "&&" + shows("#element", `^cart:2 b `))

	// A reload keeps the database, the search and the open key.
	list(p, "RespDB2", "has", "art")
	click(p, "cart:3")
	p.wait(shows("#element", `^cart:3 c `))
	var url string
	if err := p.eval(`location.href`, &url); err != nil {
		t.Fatal(err)
	}
	p.open(strings.Replace(url, "#", "?#", 1), 1280, 900, false, false) // the same URL would not be loaded again
	p.wait(`location.href.includes("?#") && document.querySelector("#keys-form [name=text]")?.value === "art" &&` + shows("#keys-said", `^2 keys`) + "&&" + shows("#element", `^cart:3 c `))

	// A key that is gone cannot be removed.
	client.Expect("#1", "DEL", "cart:2")
	click(p, "cart:2")
	p.wait(shows("#element", "no such key") + "&& !" + valueButton("Remove"))

	// The event of a flush shows that it came from the dashboard.
	p.run(`document.querySelector("#clear").click()`)
	p.run(`(i => { i.value = "database 2"; i.dispatchEvent(new Event("input")); document.querySelector("#confirm-yes").click() })(document.querySelector("#confirm-type input"))`)
	p.wait(shows("#keys-done", `^4 keys of database 2 were removed`) + "&&" + shows("#keys-said", `holds no such key`))
	p.run(`location.hash = "#history"`)
	p.wait(`(flushes => flushes.length === 1 && flushes[0].textContent.includes("from the lateral command or its dashboard"))(
		[...document.querySelectorAll("#events details")].filter(e => e.textContent.includes("database 2 was flushed")))`)

	// A host that is cut off says that its list may be outdated.
	c.Isolate(own)
	p.wait(unhealthy)
	p.run(`location.hash = "#regions"`)
	p.wait(`!` + shows("#regions-table", `database 1 ready`) + "&&" + shows("#regions-table", `database 1`))
	list(p, "RespDB1", "starts", "")
	p.wait(shows("#keys-said", `^300 keys .* not in sync`))
}

// Changes marks every gap, follows a database that is first used later, and keeps the end of a burst.
func TestChangesMarksEveryGap(t *testing.T) {
	t.Parallel()
	b, c := chromium(t), startPair(t)
	client := c.Hosts[0].Client()
	p := watchDashboard(t, b, socketOf(c.Hosts[1]))
	const gap = `\S+ some changes were missed `
	write := func(key, wantBelow string) {
		t.Helper()
		client.Expect("OK", "SET", key, "v")
		p.wait(shows("#feed tbody", `^\S+ database \d `+key+` written 1 ?`+wantBelow))
	}
	p.visit("at the start", "overview")
	p.run(`location.hash = "#changes"; document.querySelector("#feed-go").click()`)
	p.wait(shows("#feed-said", `^Following .*: 0 changes`))
	write("first", "$")
	p.wait(shows("#feed-said", `: 1 change\.`))

	p.run(`for (const hidden of [true, false]) {
		Object.defineProperty(document, "hidden", {value: hidden, configurable: true})
		document.dispatchEvent(new Event("visibilitychange"))
	}`)
	p.wait(shows("#feed tbody", `^`+gap))
	write("visible", gap+`\S+ database 0 first`)

	p.door.shut()
	p.wait(shows("#feed-said", `^Connection lost`))
	p.door.open()
	p.wait(shows("#feed-said", `^Following`))
	write("reconnected", gap+`\S+ database 0 visible`)

	client.Run("SELECT 7", "SET unseen v")
	p.wait(shows("#feed tbody", `^`+gap))
	write("later", gap)

	client.Do("EVAL", setKeys, "0", "burst", "500")
	p.wait(shows("#feed tbody", `^\S+ database 7 burst500 .* some changes were missed ?$`))

	// A phone shows the kind of each change without scrolling sideways, and breaks no word of the tabs.
	p.do("Emulation.setDeviceMetricsOverride", object{"width": 320, "height": 800, "deviceScaleFactor": 1, "mobile": true})
	p.wait(`innerWidth === 320 && document.querySelector("#feed tbody td:nth-child(4)").getBoundingClientRect().right <= 320`)
	within(t, p.tab, 320, "changes")
}
