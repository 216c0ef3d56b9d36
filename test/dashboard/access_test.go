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

// readAxe skips the test where it is not to be had.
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

// bring has it in the page that is open now.
func (a axe) bring(p *tab) { p.t.Helper(); p.run(string(a) + ";" + contrastOnce) }

// contrastOnce has a run of axe-core measure the contrast, which is most of its work, once for
// texts in tables and lists that look alike: they and their ancestors have the same tag, class
// and style, and overflow alike. Signs and single characters, which axe-core treats differently,
// stand only for themselves. All other rules see every element.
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

// TestContrastOnce: one pale text among many that look alike is found, whether its own colour
// or the background of its row is the cause.
func TestContrastOnce(t *testing.T) {
	p := chromium(t).tab()
	readAxe(t).bring(p)
	rows := strings.Repeat(`<tr><td>plain`, 5)
	p.run(fmt.Sprintf(`document.body.innerHTML = %q`, `<table>`+rows+`<tr><td style="color: #ccc">pale<tr style="background: #333"><td>dark`+rows+`</table>`))
	var bad []string
	if err := p.eval(`(`+axeOf+`)("table")`, &bad); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(bad, "\n"); !strings.Contains(got, ">pale<") || !strings.Contains(got, ">dark<") || strings.Contains(got, ">plain<") {
		t.Errorf("axe-core says %q", bad)
	}
}

// axeOf is what it says of an element and what is in it. Where it cannot tell a
// contrast or whether an attribute may be there, that counts, but for signs
// that are no text.
const axeOf = `async at => {
	const r = await axe.run(at, {resultTypes: ["violations", "incomplete"], selectors: false})
	const untold = r.incomplete.filter(v => v.id === "color-contrast" || v.id.startsWith("aria-"))
		.map(v => ({...v, nodes: v.nodes.filter(n => n.any[0]?.data?.messageKey !== "nonBmp")})).filter(v => v.nodes.length > 0)
	return [...r.violations, ...untold].map(v => v.id + ": " + v.help + " – " + v.nodes.map(n => n.html + " " + (n.any[0]?.message ?? "")).slice(0, 3).join(" ; "))
}`

// judge wants it to have nothing to say of what is on the screen.
func (a axe) judge(t *testing.T, p *tab, what string) {
	t.Helper()
	a.say(t, p, what, `(`+axeOf+`)(document)`)
}

// dialog is judge for the dialog that is open. The page behind is put away: what
// lies below a line of text is otherwise another thing for each.
func (a axe) dialog(t *testing.T, p *tab, what string) {
	t.Helper()
	a.say(t, p, what, `(async () => {
		const page = [...document.body.children].filter(e => e.tagName !== "DIALOG" && !e.hidden)
		page.forEach(e => { e.hidden = true })
		try { return await (`+axeOf+`)("dialog[open]") } finally { page.forEach(e => { e.hidden = false }) }
	})()`)
}

func (a axe) say(t *testing.T, p *tab, what, expression string) {
	t.Helper()
	var bad []string
	if err := p.eval(expression, &bad); err != nil {
		t.Fatal(err)
	}
	for _, v := range bad {
		t.Errorf("%s: %s", what, v)
	}
}

// loaded is true when a view is shown with its content.
func loaded(view string) string {
	content := map[string]string{"overview": "#status:not([hidden]) ~ #load .plot", "history": ".plot", "activity": ".ranking li", "memory": ".ranking li", "nodes": "tbody tr"}[view]
	return `document.querySelector("#` + view + `:not([hidden]) ` + content + `")`
}

// views has it judge every view, with what they show.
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
		a.judge(t, p, view+", "+how)
	}
}

// accessible has every view judged, in both colour schemes.
func (l *live) accessible(t *testing.T, p *tab, d *door) {
	a := readAxe(t)
	for _, dark := range []bool{false, true} {
		for _, width := range []int{1280, 390} {
			if dark && width < 500 {
				continue // neither colours nor layout are others than before
			}
			t.Run(fmt.Sprintf("dark=%v,%d", dark, width), func(t *testing.T) {
				defer func(outer *testing.T) { p.t = outer }(p.t)
				p.t = t
				p.open(d.url(), width, 900, dark, width < 500)
				p.wait(judged + `.includes(" links")`) // complete again once the killed member has timed out
				a.bring(p)
				a.views(t, p, fmt.Sprintf("dark %v, %d px", dark, width), "overview", "nodes", "history", "activity", "memory")
			})
		}
	}
	clean(t, p, d)
}

// httpToken is what a secured cluster's first service wants by TCP.
const httpToken = "token-that-opens"

var servedAt = regexp.MustCompile(`"serving HTTP" addr=(\S+)`)

// httpDoor is where that is.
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
		l.t.Fatal("it serves no HTTP: " + l.Procs[0].Tail())
	}
	return d
}

// accessibleSecured checks the accessibility of the sign-in by TCP, of every view
// and of each dialog of an action. Two passes cover both colour schemes and two
// widths. Escape closes a dialog, changes nothing and gives the focus back.
func (l *live) accessibleSecured(t *testing.T, p *tab) {
	a, d := readAxe(t), l.httpDoor()
	for _, x := range []struct {
		dark  bool
		width int
	}{{false, 1280}, {true, 390}} {
		how := fmt.Sprintf("dark %v, %d px", x.dark, x.width)
		p.open(fmt.Sprintf("%sdashboard/?%d", d.url(), x.width), x.width, 900, x.dark, x.width < 500)
		p.wait(`document.querySelector("#token").open`)
		a.bring(p)
		a.dialog(t, p, "sign-in, "+how)
		within(t, p, x.width, "sign-in")
		signIn(t, p, d, httpToken)
		p.wait(judged + `.includes("Mesh complete")`)
		a.views(t, p, how)
		for _, width := range []int{320, x.width} { // 320: as in fits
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

// press presses and releases a key, by its name and the number that Windows gives it.
func press(p *tab, key string, number int) {
	p.t.Helper()
	for _, kind := range []string{"rawKeyDown", "keyUp"} {
		p.do("Input.dispatchKeyEvent", object{"type": kind, "key": key, "code": key, "windowsVirtualKeyCode": number})
	}
}

// signIn answers the page that wants a token. Until then all that the console
// has to say is that there was none.
func signIn(t *testing.T, p *tab, d *door, token string) {
	t.Helper()
	requests, problems := p.noted()
	for _, r := range requests {
		if !strings.HasPrefix(r, d.url()) {
			t.Errorf("it asked for %s", r)
		}
	}
	for _, m := range problems {
		if !strings.Contains(m, "401") {
			t.Errorf("its console says %.400s", m)
		}
	}
	p.run(`document.querySelector("#token input").value = "` + token + `"; document.querySelector("#token button").click()`)
}

// httpFlags have a secured cluster's first service serve by TCP.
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
