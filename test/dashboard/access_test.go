// SPDX-License-Identifier: Apache-2.0

//go:build ci

package dashboard

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/testutil/lab"
)

// axe is the source of axe-core, which checks the accessibility of a page.
type axe string

// readAxe reads the source of axe-core. It calls lab.Missing if the package is not installed.
func readAxe(t *testing.T) axe {
	t.Helper()
	b, err := os.ReadFile(lab.Tool(t, "npm/node_modules/axe-core/axe.min.js"))
	if errors.Is(err, fs.ErrNotExist) {
		lab.Missing(t, "needs the npm package axe-core, as .ci/run install fetches it")
	}
	if err != nil {
		t.Fatal(err)
	}
	return axe(b)
}

// inject loads axe-core into the current page.
func (a axe) inject(p *tab) { p.t.Helper(); p.run(string(a) + ";" + contrastOnce) }

// contrastOnce speeds up axe-core's contrast rule, which dominates its run time. In tables and lists,
// it measures only one of the texts that have the same tag, class, style and overflow, including those
// of their ancestors. Symbols and single characters, which axe-core treats differently, are grouped
// only with identical text. All other rules see every element.
const contrastOnce = `{
	const style = ["color", "background-color", "background-image", "opacity", "filter", "font-size", "font-weight", "text-shadow", "position", "visibility"]
	const rule = axe.utils.getRule("color-contrast"), matches = rule.matches, run = axe.run
	let looks, measured
	const look = e => {
		if (!looks.has(e)) {
			const s = getComputedStyle(e)
			looks.set(e, !e.parentElement ? "" :
				[look(e.parentElement), e.tagName, e.getAttribute("class"), e.scrollWidth > e.clientWidth, style.map(p => s.getPropertyValue(p))].join())
		}
		return looks.get(e)
	}
	rule.matches = (e, ...more) => {
		const key = e.closest("table, ul, ol") ? look(e) + "|" + (/\w.*\w/.test(e.textContent) || e.textContent) : e
		if (measured.has(key) || !matches(e, ...more)) return false
		measured.add(key)
		return true
	}
	axe.run = (...args) => { looks = new Map(); measured = new Set(); return run(...args) }
	true
}`

// Despite contrastOnce, axe-core finds one low-contrast text among many similar ones, whether its own
// colour or its row's background is the cause.
func TestContrastOnce(t *testing.T) {
	p := chromium(t).tab()
	readAxe(t).inject(p)
	rows := strings.Repeat(`<tr><td>plain`, 5)
	p.run(fmt.Sprintf(`document.body.innerHTML = %q`, `<table>`+rows+`<tr><td style="color: #ccc">pale<tr style="background: #333"><td>dark`+rows+`</table>`))
	var bad []string
	if err := p.eval(`(`+axeOf+`)("table")`, &bad); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(bad, "\n"); !strings.Contains(got, ">pale<") || !strings.Contains(got, ">dark<") || strings.Contains(got, ">plain<") {
		t.Errorf("violations = %q, want the pale and dark cells but no plain cell", bad)
	}
}

// axeOf is a JavaScript function that returns axe-core's violations within an element. Inconclusive
// contrast and ARIA checks count as violations, except for non-text symbols.
const axeOf = `async at => {
	const r = await axe.run(at, {resultTypes: ["violations", "incomplete"], selectors: false})
	const untold = r.incomplete.filter(v => v.id === "color-contrast" || v.id.startsWith("aria-"))
		.map(v => ({...v, nodes: v.nodes.filter(n => n.any[0]?.data?.messageKey !== "nonBmp")})).filter(v => v.nodes.length > 0)
	return [...r.violations, ...untold].map(v => v.id + ": " + v.help + " – " + v.nodes.map(n => n.html + " " + (n.any[0]?.message ?? "")).slice(0, 3).join(" ; "))
}`

// checkPage reports every accessibility violation on the current page.
func (a axe) checkPage(t *testing.T, p *tab, what string) {
	t.Helper()
	a.reportViolations(t, p, what, `(`+axeOf+`)(document)`)
}

// dialog reports every accessibility violation in the open dialog. It hides the page meanwhile,
// because axe-core cannot determine contrast if the elements behind a text vary.
func (a axe) dialog(t *testing.T, p *tab, what string) {
	t.Helper()
	a.reportViolations(t, p, what, `(async () => {
		const page = [...document.body.children].filter(e => e.tagName !== "DIALOG" && !e.hidden)
		page.forEach(e => { e.hidden = true })
		try { return await (`+axeOf+`)("dialog[open]") } finally { page.forEach(e => { e.hidden = false }) }
	})()`)
}

func (a axe) reportViolations(t *testing.T, p *tab, what, expression string) {
	t.Helper()
	var bad []string
	if err := p.eval(expression, &bad); err != nil {
		t.Fatal(err)
	}
	for _, v := range bad {
		t.Errorf("%s: %s", what, v)
	}
}

// loaded returns a JavaScript condition that is true once the named dashboard view is visible and has its content.
func loaded(view string) string {
	content := map[string]string{"overview": "#status:not([hidden]) ~ #load .plot", "history": ".plot", "activity": ".ranking li", "memory": ".ranking li", "nodes": "tbody tr"}[view]
	return `document.querySelector("#` + view + `:not([hidden]) ` + content + `")`
}

// views checks the accessibility of the mesh, regions, changes and keys views, and of the views in
// more.
func (a axe) views(t *testing.T, p *tab, how string, more ...string) {
	t.Helper()
	for _, view := range append([]string{"mesh", "regions", "changes", "keys"}, more...) {
		p.run(`location.hash = "#` + view + `"`)
		if view == "keys" {
			list(p, "SessionCache", "starts", "4c1f0")
			p.wait(`document.querySelectorAll("#keys-list button").length === 10`)
			p.run(`document.querySelector("#keys-list button").click()`)
			p.wait(`document.querySelector("#element pre")`)
		}
		p.wait(loaded(view))
		a.checkPage(t, p, view+", "+how)
	}
}

// accessible checks the accessibility of every dashboard view, in both colour schemes at desktop width and in the light scheme at phone width.
func (l *live) accessible(t *testing.T, p *tab, d *door) {
	a := readAxe(t)
	for _, dark := range []bool{false, true} {
		for _, width := range []int{1280, 390} {
			if dark && width < 500 {
				continue // the other combinations cover these colours and this layout
			}
			t.Run(fmt.Sprintf("dark=%v,%d", dark, width), func(t *testing.T) {
				defer func(outer *testing.T) { p.t = outer }(p.t)
				p.t = t
				p.open(d.url(), width, 900, dark, width < 500)
				p.wait(verdictText + `.includes(" links")`) // accept any mesh state, because the killed member may have timed out
				a.inject(p)
				a.views(t, p, fmt.Sprintf("dark %v, %d px", dark, width), "overview", "nodes", "history", "activity", "memory")
			})
		}
	}
	clean(t, p, d)
}

// httpToken is the HTTP token of the first service in a secured cluster.
const httpToken = "token-that-opens"

var servedAt = regexp.MustCompile(`"serving HTTP" addr=(\S+)`)

// httpDoor waits until the first service logs its HTTP address, and returns a handle for opening the dashboard there.
func (l *live) httpDoor() *door {
	l.t.Helper()
	d := &door{t: l.t}
	if _, ok := loopback.PollUntil(l.t.Context(), maxWait, 10*time.Millisecond, func() bool {
		b, err := os.ReadFile(l.Procs[0].LogFile())
		if m := servedAt.FindSubmatch(b); err == nil && m != nil {
			d.addr = string(m[1])
		}
		return d.addr != ""
	}); !ok {
		l.t.Fatal("the service did not log an HTTP address: " + l.Procs[0].Tail())
	}
	return d
}

// accessibleSecured checks the accessibility of the sign-in dialog, the mesh, regions, changes and keys views, and the confirmation dialogs.
// Escape must close a confirmation dialog without changing data, and return the focus to its button.
func (l *live) accessibleSecured(t *testing.T, p *tab) {
	a, d := readAxe(t), l.httpDoor()
	for _, x := range []struct {
		dark  bool
		width int
	}{{false, 1280}, {true, 390}} {
		how := fmt.Sprintf("dark %v, %d px", x.dark, x.width)
		p.open(fmt.Sprintf("%sdashboard/?%d", d.url(), x.width), x.width, 900, x.dark, x.width < 500)
		p.wait(`document.querySelector("#token").open`)
		a.inject(p)
		a.dialog(t, p, "sign-in, "+how)
		within(t, p, x.width, "sign-in")
		signIn(t, p, d, httpToken)
		p.wait(verdictText + `.includes("Mesh complete")`)
		a.views(t, p, how)
		for _, width := range []int{320, x.width} { // 320 px is WCAG's minimum width for reflow
			p.do("Emulation.setDeviceMetricsOverride", object{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 500})
			p.run(`document.querySelector("#clear").click()`)
			p.wait(`innerWidth === ` + fmt.Sprint(width) + ` && document.querySelector("#confirm").open`)
			within(t, p, width, "keys with what may be done to them, and a dialog")
			p.run(`document.querySelector("#confirm-no").click()`)
		}
		for _, button := range []string{`[...document.querySelectorAll("#element button")].find(b => b.textContent.startsWith("Remove"))`,
			`document.querySelector("#verify")`, `document.querySelector("#clear")`} {
			p.run(`(b => { b.focus(); b.click() })(` + button + `)`)
			p.wait(`document.querySelector("#confirm").open && document.activeElement.closest("#confirm")`)
			a.dialog(t, p, "dialog of "+button+", "+how)
			press(p, "Escape", 27)
			p.wait(`!document.querySelector("#confirm").open && document.activeElement === ` + button) // the focus is back on the button
		}
		list(p, "SessionCache", "starts", "4c1f")
		p.wait(`document.querySelectorAll("#keys-list button").length === 40`)
		clean(t, p, d)
		p.run(`sessionStorage.clear()`)
	}
}

// press presses and releases a key, given its name and its Windows virtual key code.
func press(p *tab, key string, number int) {
	p.t.Helper()
	for _, kind := range []string{"rawKeyDown", "keyUp"} {
		p.do("Input.dispatchKeyEvent", object{"type": kind, "key": key, "code": key, "windowsVirtualKeyCode": number})
	}
}

// signIn submits a token in the sign-in dialog. It first checks that the page has made no external
// requests and logged only 401 errors.
func signIn(t *testing.T, p *tab, d *door, token string) {
	t.Helper()
	requests, problems := p.noted()
	for _, r := range requests {
		if !strings.HasPrefix(r, d.url()) {
			t.Errorf("the page made an external request to %s", r)
		}
	}
	for _, m := range problems {
		if !strings.Contains(m, "401") {
			t.Errorf("unexpected console message: %.400s", m)
		}
	}
	p.run(`document.querySelector("#token input").value = "` + token + `"; document.querySelector("#token button").click()`)
}

// httpFlags returns the flags that enable HTTP over TCP with a token. It returns nil unless p is the
// first service of a secured cluster.
func (l *live) httpFlags(p *loopback.Proc) []string {
	if !l.secured || p != l.Procs[0] {
		return nil
	}
	file := filepath.Join(l.Dir, "token")
	if err := os.WriteFile(file, []byte(httpToken), 0o600); err != nil {
		l.t.Fatal(err)
	}
	return []string{"--http", "127.0.0.1:0", "--http-token-file", file}
}
