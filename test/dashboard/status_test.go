// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"lateral/internal/transfer/respclient"
)

const healthy = verdictText + `.startsWith("✓ Healthy")`

// A redisDemo is a running lateral demo --redis, with the ports, directory and URL that it printed.
type redisDemo struct {
	*terminal
	ports    []string
	dir, url string // the runtime directory of web1, and the dashboard
}

func startRedisDemo(t *testing.T) *redisDemo {
	d := &redisDemo{terminal: startCommand(t, "demo", "--redis", "--port", "26579")}
	d.ports = append(d.expect(`redis-cli -p (\d+) SET greeting`), d.expect(`redis-cli -p (\d+) GET greeting`)...)
	d.dir, d.url = d.expect(`lateral status --runtime-dir (.*)`)[0], d.expect(`^Dashboard: (.*)`)[0]
	d.expect(`^Type k`)
	return d
}

func (d *redisDemo) enter(line string) { fmt.Fprintln(d.in, line) }

// lateral runs a command on web1.
func (d *redisDemo) lateral(args ...string) {
	d.t.Helper()
	if out, err := exec.Command("lateral", append(args, "--runtime-dir", d.dir)...).CombinedOutput(); err != nil {
		d.t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// connect opens a named connection for the rest of the test, and sends requests that must succeed.
func (d *redisDemo) connect(port, name string, requests ...[]string) *respclient.Conn {
	d.t.Helper()
	conn, err := net.Dial("tcp", "127.0.0.1:"+port)
	if err != nil {
		d.t.Fatal(err)
	}
	c := respclient.New(conn, maxWait)
	d.t.Cleanup(c.Close)
	for _, request := range slices.Insert(requests, 0, []string{"CLIENT", "SETNAME", name}) {
		if _, err := c.Do(request...); err != nil {
			d.t.Fatalf("%q: %v", request, err)
		}
	}
	return c
}

var wordOfJCS = regexp.MustCompile(`(?i).*(\b(region|element|endpoint|node|member|lifetime|tombstone)s?\b|LTCP|RespDB|web\d/lateral\b|jcs\.).*`)

// speaksRedis checks that no view uses JCS terms such as "region" or "element", even with its details
// expanded.
func speaksRedis(t *testing.T, p *tab) {
	t.Helper()
	for _, view := range allViews {
		p.run(`location.hash = "#` + view + `"`)
		p.wait(loaded(view))
		if view == "keys" {
			click(p, "visits")
			p.run(`document.querySelector("#element button").click()`)
			p.wait(shows("#element", `TTL none .* Explanation`))
		}
		var text string
		p.run(`document.querySelectorAll("details:not(#keys details)").forEach(d => { d.open = true })`)
		if err := p.eval(`document.body.innerText`, &text); err != nil {
			t.Fatal(err)
		}
		for _, line := range wordOfJCS.FindAllString(text, -1) {
			t.Errorf("view %s uses a JCS term: %s", view, line)
		}
	}
}

// The dashboard of the README's demo shows a network partition and a killed primary, and the recovery
// from both.
func TestRedisDemo(t *testing.T) {
	b := chromium(t)
	d, p := startRedisDemo(t), b.tab()
	d.connect(d.ports[1], "test", []string{"SELECT", "3"}, []string{"MSET", "a", "1", "b", "2"})
	d.lateral("status", "--wait", "1m")
	p.open(d.url, 1280, 720, false, false)
	p.wait(healthy + `&& document.querySelector("#notes").hidden && !document.querySelector("#problems .bad")`)
	p.wait(shows("#figures", `Hosts 2 of 2 ready Memory for keys .* of \S+ MiB Keys [1-9]\S* in 2 databases Clients 3 `))
	p.wait(shows("#status-hosts", `web1 \(this\) primary ready .* of \S+ MiB, \d+ % \S+ 1 \d+ ms yes .* web2 replica ready .* 2 \d+ ms yes`))
	p.wait(shows("#status-databases", ` 3 2 \S+ \S*B 0 noeviction`) + "&&" + shows("#survives", "The data survives the loss of a host"))
	p.wait(`document.querySelector("#status").getBoundingClientRect().bottom < innerHeight`)
	speaksRedis(t, p)
	p.run(`location.hash = "#memory"`)
	p.wait(shows("#memory-limit", `of \S+ MiB, \d+ %. Process memory: .* of 256.0 MiB`))
	p.run(`location.hash = "#regions"`)
	p.wait(shows("#regions-table", `On disk .* database 3 ready 2 .* yes `))
	p.run(`location.hash = "#overview"`)

	d.enter("c")
	d.expect(`✗ web2 \(replica, loading\)`)
	p.wait(verdictText + `.includes("Unhealthy") && ` + shows("#status-hosts", `web2 replica unreachable – – –`))
	p.run(`location.hash = "#mesh"`)
	p.wait(shows("#missing", `does not answer: the host is down`)) // a dial has timed out
	p.run(`location.hash = "#overview"`)
	answers(t, d.ports[0], "OK", "SET", "meanwhile", "cut")
	d.enter("")
	answers(t, d.ports[1], "cut", "GET", "meanwhile")
	p.wait(healthy)
	if _, problems := p.noted(); len(problems) > 0 {
		t.Errorf("unexpected console messages: %.400q", problems)
	}

	d.enter("k")
	d.expect(`^Killed web1`)
	d.expect(`✗ web2 \(primary, ready\)`)
	p.wait(shows("#status-hosts", `web1 replica unreachable .* web2 \(this\) primary ready`) + "&&" + shows("#figures", `1 of 2 ready`))
	p.wait(shows("#problems .bad", `lateral remove web1`) + "&&" + shows("#survives", "does not survive the loss of web2"))
	p.run(`location.hash = "#nodes"`)
	p.wait(shows("#loads", `web1 replica unreachable – – – – – web2 \(this\) primary ready`))
	speaksRedis(t, p)
	answers(t, d.ports[1], "OK", "SET", "meanwhile", "killed")
	d.enter("")
	answers(t, d.ports[0], "killed", "GET", "meanwhile")
	p.wait(healthy + "&&" + shows("#who", "^web2") + "&&" + shows("#status-hosts", `web2 \(this\)`))
	p.do("Page.navigate", object{"url": "about:blank"})
}
