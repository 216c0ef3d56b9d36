// SPDX-License-Identifier: Apache-2.0

//go:build ci

package dashboard

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

var listenerHost = regexp.MustCompile(`(?m)^(jcs\.auxiliary\.\w+\.attributes\.)TcpListenerHost=.*$`)

// hostile lists strings that would run scripts or distort the page if they were not escaped.
var hostile = []string{`<img src=x onerror=alert(1)>`, `"><script>alert(2)</script>`, `javascript:alert(3)`, "</pre></textarea><svg onload=alert(4)>", "\u202egnp.exe", `{{7*7}}${7*7}`}

const victim = "oxgw03/groupware"

// TestDashboardInBrowser operates the dashboard of three hosts before and after a service is killed. Some keys contain markup and control characters.
func TestDashboardInBrowser(t *testing.T) {
	b := chromium(t)
	l := newLive(t, 178, 3, false)
	l.fill()
	d := l.showcase()
	p := b.tab()
	p.open(d.url()+"#mesh", 1280, 900, false, false)
	for _, step := range []struct {
		name string
		do   func(*testing.T, *live, *tab, *door)
	}{{"complete", complete}, {"regions", regionsView}, {"hostile keys", hostileKeys}, {"java value and why", javaAndWhy}, {"feed", followed},
		{"keyboard", keyboard}, {"killed", killed}, {"connection lost", lostConnection}, {"actions", actions}} {
		if !t.Run(step.name, func(t *testing.T) {
			b.t, l.t = t, t
			step.do(t, l, p, d)
		}) {
			break
		}
	}
	b.t, l.t = t, t
}

// fill writes the keys that the browser tests look up: hostile strings, 40 sessions, a Java value and
// a binary key.
func (l *live) fill() {
	for _, h := range hostile {
		l.put(l.Procs[0], "SessionCache", h, cache.Value{Bytes: "value of " + h})
		l.put(l.Procs[0], "User", cache.GroupKey(h, h), cache.Value{Bytes: h})
	}
	for i := range 40 {
		l.put(l.Procs[0], "SessionCache", fmt.Sprintf("4c1f%02d", i), cache.Value{Bytes: fmt.Sprintf("session of user %d", i)})
	}
	v, err := jcs.Make(int32(4711))
	if err != nil {
		l.t.Fatal(err)
	}
	l.put(l.Procs[0], "SessionCache", "java", v)
	l.put(l.Procs[0], "SessionCache", "\xff\x00\xfe", cache.Value{Bytes: "\xff\x00\xfe"})
}

// clean checks that the page has logged no console errors and made no external requests since the last
// check.
func clean(t *testing.T, p *tab, d *door) {
	t.Helper()
	requests, problems := p.noted()
	for _, r := range requests {
		if !strings.HasPrefix(r, d.url()) {
			t.Errorf("the page made an external request to %s", r)
		}
	}
	for _, m := range problems {
		t.Errorf("unexpected console message: %.400s", m)
	}
}

const verdictText = `document.querySelector("#verdict").textContent`

// gridStates is a JavaScript expression that lists the cells of the link matrices as
// "row|column|state|text".
const gridStates = `[...document.querySelectorAll("#grids table")].flatMap(t => {
	const heads = [...t.querySelectorAll("thead th")].slice(1).map(h => h.title)
	return [...t.querySelectorAll("tbody tr")].flatMap((r, i) => [...r.querySelectorAll("td")].map((c, j) => heads[i] + "|" + heads[j] + "|" + c.className + "|" + c.textContent))
})`

// states checks how many cells of the link matrices are in each state.
// A link must be shown as missing if, and only if, it involves the service in the missing argument.
func states(t *testing.T, p *tab, want map[string]int, missing string) {
	t.Helper()
	p.wait(`[...document.querySelectorAll("#grids td.up .lag")].every(e => /^\d/.test(e.textContent))`) // wait until every working link shows its lag
	var cells []string
	if err := p.eval(gridStates, &cells); err != nil {
		t.Fatal(err)
	}
	got := map[string]int{}
	for _, c := range cells {
		f := strings.Split(c, "|")
		got[f[2]]++
		concerned := missing != "" && (strings.HasPrefix(f[0], missing+" ") || strings.HasPrefix(f[1], missing+" ")) && f[0] != f[1]
		if concerned != (f[2] == "missing") {
			t.Errorf("cell %s: want missing = %t", c, concerned)
		}
		if f[2] == "up" && (!strings.Contains(f[3], "mesh") || !strings.Contains(f[3], "ms") && !strings.Contains(f[3], " s")) {
			t.Errorf("cell %s has neither lag nor protocol", c)
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("cells: %v, want %v", got, want)
	}
}

// complete checks the mesh view of a healthy cluster, which has one matrix of six endpoints and one of
// three.
func complete(t *testing.T, l *live, p *tab, d *door) {
	p.wait(verdictText + `.includes("Mesh complete 18 of 18 links, 6 nodes")`)
	p.wait(`document.querySelectorAll("#grids td").length === 45 && document.querySelectorAll("#grids td.up").length === 36`)
	states(t, p, map[string]int{"self": 9, "up": 36}, "")
	p.wait(`[...document.querySelectorAll("#banners p")].some(b => b.textContent.includes("No cluster secret"))`)
	p.wait(`document.querySelectorAll("#hosts tbody tr").length === 6 && document.querySelector("#hosts tbody").textContent.includes("ready")`)
	clean(t, p, d)
}

func regionsView(t *testing.T, l *live, p *tab, d *door) {
	p.run(`location.hash = "#regions"`)
	p.wait(`document.querySelector("#regions-table tbody").textContent.includes("SessionCache")`)
	p.run(`(box => box.checked || box.click())(document.querySelector("#regions-filter [name=used]"))`)
	p.wait(`[...document.querySelectorAll("#regions-table tbody tr")].some(r => r.textContent.includes("SessionCache") && r.textContent.includes("48"))`)
	p.run(`[...document.querySelectorAll("#regions-table th button")].find(b => b.textContent === "Elements").click()`)
	p.wait(`document.querySelector("#regions-table th[aria-sort=descending]").textContent === "Elements" && document.querySelector("#regions-table tbody tr").textContent.includes("SessionCache")`)
	clean(t, p, d)
}

// list submits the key search form.
func list(p *tab, region, how, text string) {
	p.t.Helper()
	// Wait for the region's option, because the form is rendered before the region names are loaded.
	p.wait(fmt.Sprintf(`[...document.querySelector("#keys-form").elements.region.options].some(o => o.value === %q)`, region))
	p.run(fmt.Sprintf(`(() => { const f = document.querySelector("#keys-form").elements; location.hash = "#keys"; f.region.value = %q; f.how.value = %q; f.text.value = %q; document.querySelector("#keys-form button").click() })()`,
		region, how, text))
}

// hostileKeys checks that keys with markup can be listed, searched and opened, and are always rendered
// as plain text.
func hostileKeys(t *testing.T, l *live, p *tab, d *door) {
	p.run(`window.alert = text => { window.caught = text }`)
	list(p, "SessionCache", "starts", "")
	p.wait(`document.querySelectorAll("#keys-list button").length === 48`)
	p.wait(`document.querySelector("#keys-list").textContent.includes("⟨U+202E⟩gnp.exe")`) // the right-to-left override is made visible
	for _, h := range hostile[:4] {
		for _, region := range []string{"SessionCache", "User"} {
			how, want := "is", "value of "+h
			if region == "User" {
				how, want = "has", h
			}
			list(p, region, how, h)
			p.wait(fmt.Sprintf(`document.querySelectorAll("#keys-list button").length === 1 && document.querySelector("#keys-list button").textContent.includes(%q)`, h))
			p.run(`document.querySelector("#keys-list button").click()`)
			p.wait(fmt.Sprintf(`document.querySelector("#element pre")?.textContent === %q`, want))
		}
	}
	object, _, err := jcs.KeyOf(javaser.List([]javaser.Value{&javaser.String{S: hostile[0] + hostile[4]}}))
	if err != nil {
		t.Fatal(err)
	}
	l.put(l.Procs[0], "Context", cache.GroupKey("g", object), cache.Value{Bytes: "of an object"}) // HTTP passes the bytes of a group key unchanged
	list(p, "Context", "has", "ArrayList{size=1")
	p.wait(fmt.Sprintf(`document.querySelector("#keys-list").textContent.includes(%q)`, hostile[0]+`%E2%80%AEgnp.exe")}`))
	p.run(`document.querySelector("#keys-list button").click()`)
	p.wait(`document.querySelector("#element pre")?.textContent === "of an object" && !document.querySelector("img")`)
	list(p, "SessionCache", "has", "�")
	p.run(`location.hash = "#memory"`)
	p.wait(`document.querySelector("#top-largest").textContent.includes("<svg onload")`)
	p.run(`document.querySelector("#top-largest button").click()`)
	p.wait(`!document.querySelector("#keys").hidden && document.querySelector("#element pre")`)
	var found int
	if err := p.eval(`document.querySelectorAll("img, main script, svg:not(.area > svg), iframe, textarea").length + (window.caught ? 100 : 0)`, &found); err != nil || found != 0 {
		t.Errorf("keys and values created %d DOM elements (plus 100 if a script ran), error %v; want 0", found, err)
	}
	clean(t, p, d)
}

func javaAndWhy(t *testing.T, l *live, p *tab, d *door) {
	list(p, "SessionCache", "is", "java")
	p.wait(`document.querySelectorAll("#keys-list button").length === 1`)
	p.run(`document.querySelector("#keys-list button").click()`)
	p.wait(`document.querySelector("#element pre")?.textContent.includes("4711") && document.querySelector("#element").textContent.includes("as a tree")`)
	p.wait(`document.activeElement.tagName === "H3"`) // the focus moves to the element's heading
	p.run(`[...document.querySelectorAll("#element button")].find(b => b.textContent === "Why?").click()`)
	p.wait(`document.querySelectorAll("#element table tbody tr").length === 3 && document.querySelector("#element ul li")`)
	p.wait(`![...document.querySelectorAll("#element button")].some(b => b.textContent.startsWith("Remove")) && document.querySelector("#keys-actions").hidden`)
	clean(t, p, d)
}

func followed(t *testing.T, l *live, p *tab, d *door) {
	p.run(`location.hash = "#changes"; document.querySelector("#feed-go").click()`)
	p.wait(`document.querySelector("#feed-said").textContent.startsWith("Following")`)
	other := l.Procs[2] // a peer of the dashboard's node
	l.put(other, "SessionCache", hostile[0], cache.Value{Bytes: "again"})
	l.put(l.Procs[0], "User", "424242:3", cache.Value{Bytes: "own"})
	p.wait(`[...document.querySelectorAll("#feed tbody tr")].some(r => r.textContent.includes("<img src=x") && r.textContent.includes("a peer, oxgw02/groupware"))`)
	p.wait(`[...document.querySelectorAll("#feed tbody tr")].some(r => r.textContent.includes("424242:3") && r.textContent.includes("this node"))`)
	p.run(`document.querySelector("#feed-go").click()`)
	p.wait(`document.querySelector("#feed-said").textContent.startsWith("Stopped")`)
	clean(t, p, d)
}

// keyboard checks the Tab order, starting at the skip link, and that each focused element has an
// outline.
func keyboard(t *testing.T, l *live, p *tab, d *door) {
	p.open(d.url(), 1280, 900, false, false)
	defer p.run(`location.hash = "#mesh"`)
	p.wait(verdictText + `.includes("Mesh complete")`)
	var seen []string
	for range 10 {
		press(p, "Tab", 9)
		var at string
		if err := p.eval(`document.activeElement.textContent + "|" + getComputedStyle(document.activeElement).outlineStyle`, &at); err != nil {
			t.Fatal(err)
		}
		seen = append(seen, at)
	}
	want := []string{"Skip to content|solid", "Overview|solid", "Hosts|solid", "History|solid", "Activity|solid", "Memory|solid", "Mesh|solid", "Regions|solid", "Keys|solid", "Changes|solid"}
	if !slices.Equal(seen, want) {
		t.Errorf("Tab leads to %q, want %q", seen, want)
	}
	clean(t, p, d)
}

// killAndCheckLinks kills the victim service. The page must show its links as missing, give advice,
// and announce the change to screen readers.
func killAndCheckLinks(t *testing.T, l *live, p *tab, d *door) {
	t.Helper()
	l.kill(victim)
	p.wait(verdictText + `.includes("Mesh incomplete 11 of 18 links")`)
	p.wait(`document.querySelectorAll("#grids td.missing").length === 14`)
	states(t, p, map[string]int{"self": 9, "up": 22, "missing": 14}, victim)
	p.wait(`document.querySelectorAll("#missing li").length === 7 && [...document.querySelectorAll("#missing li")].every(li => li.textContent.includes("` + victim + `"))`)
	p.wait(`document.querySelector("#missing .card").textContent.includes("What to do: check that both ends are running")`)
	p.wait(`/missing|unreachable/.test(document.querySelector("#announce").textContent)`)
	p.wait(`document.querySelectorAll("#mesh-log li").length > 0 && document.title.startsWith("✗")`)
	clean(t, p, d)
}

func killed(t *testing.T, l *live, p *tab, d *door) {
	killAndCheckLinks(t, l, p, d)
	t.Run("accessible", func(t *testing.T) { l.accessible(t, p, d) })
	t.Run("phone", func(t *testing.T) { fits(t, p, d) })
}

// fits checks that no view is wider than a phone's screen, or than the 320 px of WCAG 2.2, criterion
// 1.4.10. Wide content must scroll in its own box.
func fits(t *testing.T, p *tab, d *door) {
	for _, width := range []int{390, 320} {
		p.open(fmt.Sprintf("%sdashboard/?%d", d.url(), width), width, 844, false, true)
		p.wait(verdictText + `.includes(" links")`) // accept any mesh state, because the killed member may have timed out
		for _, view := range []string{"overview", "nodes", "history", "activity", "memory", "mesh", "regions", "keys", "changes"} {
			p.run(`location.hash = "#` + view + `"`)
			switch view {
			case "keys":
				list(p, "SessionCache", "starts", "4c1f0")
				p.wait(`document.querySelectorAll("#keys-list button").length === 10`)
				p.run(`document.querySelector("#keys-list button").click()`)
				p.wait(`document.querySelector("#element pre")`)
				p.run(`[...document.querySelectorAll("#element button")].find(b => b.textContent === "Why?").click()`)
				p.wait(`document.querySelector("#element table tbody tr")`)
			case "changes":
				p.run(`document.querySelector("#feed-go").click()`)
				p.wait(`document.querySelector("#feed-said").textContent.startsWith("Following")`)
			}
			p.wait(loaded(view))
			within(t, p, width, view)
			if table := map[string]string{"overview": "#status-hosts table", "nodes": "#loads"}[view]; table != "" {
				// All hosts are visible without scrolling inside their box.
				p.wait(`(t => t.rows.length > 4 && t.parentElement.scrollHeight <= t.parentElement.clientHeight + 1)(document.querySelector("` + table + `"))`)
			}
		}
	}
	clean(t, p, d)
}

// within checks that the page is no wider than the screen.
func within(t *testing.T, p *tab, width int, what string) {
	t.Helper()
	var wide int
	if err := p.eval(`document.documentElement.scrollWidth`, &wide); err != nil {
		t.Fatal(err)
	}
	if wide > width {
		var who []string
		p.eval(fmt.Sprintf(`[...document.querySelectorAll("main *, header *, dialog[open] *")].filter(e => e.getBoundingClientRect().right > %d).map(e => e.tagName + "#" + e.id + "." + e.className).slice(0, 10)`, width), &who)
		t.Errorf("%s is %d px wide on a screen of %d: %q", what, wide, width, who)
	}
}

// lostConnection checks that the page is marked as stale, and does not claim a complete mesh, while it
// cannot reach its service.
func lostConnection(t *testing.T, l *live, p *tab, d *door) {
	for _, q := range l.Procs {
		if q.Name() == victim {
			l.start(q)
		}
	}
	p.open(d.url()+"#mesh", 1280, 900, false, false)
	p.wait(verdictText + `.includes("Mesh complete")`)
	clean(t, p, d)
	d.shut()
	p.wait(verdictText + `.includes("Connection lost") && !document.body.innerText.includes("complete") && document.body.classList.contains("stale")`)
	p.run(`location.hash = "#regions"`)
	p.wait(`!document.querySelector("#regions").hidden && ` + verdictText + `.includes("Connection lost") && document.title.startsWith("✗")`)
	d.open()
	p.wait(verdictText + `.includes("Mesh complete") && !document.body.classList.contains("stale")`)
	p.noted() // discard the console errors of failed reconnection attempts
}

// actions checks that a dashboard with write access offers its actions, and that removals need
// confirmation.
func actions(t *testing.T, l *live, p *tab, _ *door) {
	d := writableSocket(t, l.Procs[0].Socket())
	defer p.do("Page.navigate", object{"url": "about:blank"})
	p.open(d.url()+"dashboard/#keys", 1280, 900, false, false)
	p.wait(`!document.querySelector("#keys-actions").hidden`)
	list(p, "SessionCache", "starts", "4c1f0")
	p.wait(`document.querySelectorAll("#keys-list button").length === 10`)
	p.run(`document.querySelector("#keys-list button").click()`)
	p.wait(`[...document.querySelectorAll("#element button")].some(b => b.textContent.startsWith("Remove"))`)
	remove := `[...document.querySelectorAll("#element button")].find(b => b.textContent.startsWith("Remove")).click()`
	p.run(remove)
	p.wait(`document.querySelector("#confirm").open && document.activeElement.id === "confirm-no"`)
	p.run(`document.querySelector("#confirm-no").click()`)
	p.wait(`!document.querySelector("#confirm").open`)
	if !l.Procs[2].Holds(t.Context(), "SessionCache", "4c1f00", "session of user 0") {
		t.Error("the key was removed although the dialog was cancelled")
	}
	p.run(remove)
	p.wait(`document.querySelector("#confirm").open`)
	p.run(`document.querySelector("#confirm-yes").click()`)
	p.wait(`document.querySelector("#keys-done").textContent.includes("4c1f00 was removed")`)
	if _, ok := loopback.PollUntil(t.Context(), maxWait, 10e6, func() bool { return l.Procs[2].Holds(t.Context(), "SessionCache", "4c1f00", "") }); !ok {
		t.Error("the removed key is still on the other host")
	}
	p.run(`document.querySelector("#verify").click(); document.querySelector("#confirm-yes").click()`)
	p.wait(`document.querySelector("#keys-done").textContent.includes("SessionCache: equal")`)
	p.run(`document.querySelector("#clear").click()`)
	p.wait(`document.querySelector("#confirm").open && document.querySelector("#confirm-yes").disabled`) // disabled until the region's name is typed
	p.run(`(() => { const i = document.querySelector("#confirm-type input"); i.value = "SessionCache"; i.dispatchEvent(new Event("input")); document.querySelector("#confirm-yes").click() })()`)
	p.wait(`document.querySelector("#keys-done").textContent.includes("47 elements of SessionCache were removed")`)
	p.run(`location.hash = "#overview"; document.querySelector("#doctor:not([hidden]) button").click()`)
	p.wait(`document.querySelector("#doctor pre").textContent.includes("oxgw03")`)
	clean(t, p, d)
}

// With a cluster secret, the dashboard shows no security banner, and still reports a killed service
// until it returns. Over TCP it asks for a token, and then offers its actions.
func TestDashboardSecured(t *testing.T) {
	b := chromium(t)
	l := newLive(t, 180, 3, true)
	d := l.showcase()
	p := b.tab()
	p.open(d.url()+"#mesh", 1280, 900, false, false)
	p.wait(verdictText + `.includes("Mesh complete 18 of 18 links, 6 nodes")`)
	p.wait(`document.querySelectorAll("#grids td.up").length === 36`)
	states(t, p, map[string]int{"self": 9, "up": 36}, "")
	killAndCheckLinks(t, l, p, d)
	for _, q := range l.Procs {
		if q.Name() == victim {
			l.start(q)
		}
	}
	p.wait(verdictText + `.includes("Mesh complete 18 of 18 links, 6 nodes")`)
	p.wait(`document.querySelectorAll("#hosts tbody tr").length === 6 && !document.querySelector("#banners").textContent.includes("No cluster secret")`)
	clean(t, p, d)
	l.fill()
	t.Run("accessible", func(t *testing.T) {
		b.t, l.t = t, t
		l.accessibleSecured(t, p)
	})
	b.t, l.t = t, t
}
