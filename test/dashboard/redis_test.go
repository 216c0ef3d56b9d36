// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"bufio"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/app/web"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const databases = `jcs.auxiliary.LTCP.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.LTCP.attributes.UdpDiscoveryPort=6780
jcs.default.cacheattributes.Mode=ordered
`

const withLocks = databases + `jcs.region.Locks=LTCP
jcs.region.Locks.cacheattributes.Mode=exact
jcs.region.Locks.cacheattributes.Persist=true
jcs.region.Locks.cacheattributes.RespMap=2
`

// A redisHost is a service with a Redis client.
type redisHost struct {
	t      *testing.T
	socket string // the path of the HTTP API's Unix socket
	resp   string
	proc   *lab.Proc
	conn   net.Conn
	in     *bufio.Reader
}

func startRedisHosts(t *testing.T, n int, ccf string, flags ...string) (hosts []*redisHost) {
	all := lab.New(t, lab.Options{Hosts: n}).Hosts
	for _, h := range all {
		r := &redisHost{t: t, resp: filepath.Join(h.Dir, "resp.sock")}
		r.socket, r.proc = serveOn(t, h, 57462, ccf, append([]string{"--resp", r.resp, "--maxmemory", "256M", "--dir", h.Dir}, flags...)...)
		hosts = append(hosts, r)
	}
	for i, r := range hosts {
		all[i].Run("lateral", "mesh", "--wait", "60s", "--nodes", fmt.Sprint(n), "--runtime-dir", filepath.Dir(r.socket))
		r.conn = r.dial()
		r.in = bufio.NewReader(r.conn)
	}
	return hosts
}

func (r *redisHost) dial() net.Conn {
	conn, err := net.Dial("unix", r.resp)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

// do sends inline requests, none of which may fail.
func (r *redisHost) do(requests ...string) {
	r.t.Helper()
	fmt.Fprint(r.conn, strings.Join(requests, "\r\n"), "\r\n")
	for _, request := range requests {
		if reply, err := respconn.Read(r.in); err != nil || reply.Type == '-' {
			r.t.Fatalf("%.100s: %s, %v", request, reply, err)
		}
	}
}

// shows returns a JavaScript condition that is true if an element's text matches a regular expression.
func shows(selector, pattern string) string {
	return fmt.Sprintf(`new RegExp(%q, "s").test(document.querySelector(%q)?.innerText.replace(/\s+/g, " "))`, pattern, selector)
}

// click clicks the folder or key with the given name in the key tree.
func click(p *tab, name string) {
	p.t.Helper()
	find := fmt.Sprintf(`[...document.querySelectorAll("#keys-list bdi")].find(e => e.textContent === %q)`, name)
	p.wait(find)
	p.run(find + ".click()")
}

// TestDashboardOfRedisHosts checks the dashboard of two hosts with Redis clients, before and after the primary is killed.
func TestDashboardOfRedisHosts(t *testing.T) {
	t.Parallel()
	b := chromium(t)
	hosts := startRedisHosts(t, 2, databases, "--save", "")
	primary, secondary := hosts[0], hosts[1]
	if st, err := web.NewClient("groupware", secondary.socket).Status(t.Context()); err == nil && st.Order.IsPrimary {
		primary, secondary = secondary, primary
	}
	secondary.do("SET lonely 1", "SELECT 1", "CLIENT SETNAME shop", "CLIENT SETINFO lib-name redis-py", "CLIENT SETINFO lib-ver 8.2.1",
		`SET config '{"currency":"EUR","order":12345678901234567890}'`, `HSET user:7:profile name Anna "<img src=x>" "<b>bold"`,
		"HEXPIRE user:7:profile 600 FIELDS 1 name",
		"SADD user:7:roles admin mail", "ZADD ranking 1.5 anna 7 ben", "RPUSH queue:mail first second", "RPUSH queue:pdf only",
		"XADD orders 1-1 item book count 2", "XADD orders 2-1 item pen count 10",
		`EVAL "for i = 1, 1500 do redis.call('set', 'session:' .. i, string.rep('s', 300), 'ex', 3600) end" 1 session:1`,
		"CONFIG SET slowlog-log-slower-than 0", "KEYS <svg/onload=alert(1)>*", "AUTH default hunter2", "CONFIG SET slowlog-log-slower-than -1")
	fmt.Fprint(secondary.dial(), "CLIENT SETNAME worker\r\nSUBSCRIBE news\r\n")

	d, p := showSocket(t, secondary.socket), b.tab()
	p.open(d.url()+"dashboard/#nodes", 1280, 720, false, false)
	p.wait(shows("#loads", `replica ready \S+ KiB of \S+ MiB, \d % \S+ MiB of 256.0 MiB \S+ 2 no, in memory only`))
	p.wait(shows("#loads", `primary ready \S+ KiB of .* 1 no, in memory only`))
	p.wait(shows("#clients", `shop redis-py 8.2.1 default 1 CONFIG connected .* worker – default 0 SUBSCRIBE subscribed`))
	p.run(`location.hash = "#activity"`)
	p.wait(shows("#slow", `AUTH \(redacted\) \(redacted\) shop .* KEYS <svg/onload=alert\(1\)>\* shop`))

	p.run(`location.hash = "#keys"`)
	p.wait(`document.querySelector("#keys-form option:checked").textContent === "database 1 (RespDB1)"`)
	p.wait(shows("#keys-list", `^queue: 2 keys, \d+ B session: 1,500 keys, 45\d.\d KiB user: 2 keys, \d+ B config string 53 B no TTL orders stream .* ranking zset `))
	click(p, "session:")
	p.wait(shows("#keys-list ul:has(.more)", `^session:1 string 309 B (59 min|1 h) .* 1,300 more keys are not listed`))
	click(p, "session:")
	for _, folder := range []string{"queue:", "user:", "user:7:"} {
		click(p, folder)
	}
	for _, value := range [][2]string{
		{"config", `"order": 12345678901234567890 .*string, shown as indented JSON`},
		{"orders", `2 entries ID Fields 2-1 item: pen count: 10 1-1 item: book`},
		{"ranking", `2 members Member Score anna 1.5 ben 7 `},
		{"queue:mail", `2 items Index Item 0 first 1 second`},
		{"user:7:roles", `2 members Member admin mail`},
		{"user:7:profile", `2 fields Field Value Expires <img src=x> <b>bold never name Anna \S+ \S+ UTC`},
	} {
		click(p, value[0])
		p.wait(shows("#element", value[1]))
	}
	p.wait(`!document.querySelector("main img, main b:not(.plot b, .ranking li > b), main svg")`)
	a := readAxe(t)
	a.inject(p)
	for _, width := range []int{1280, 390} {
		p.do("Emulation.setDeviceMetricsOverride", object{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 500})
		for _, view := range []string{"keys", "nodes", "activity"} {
			p.run(`location.hash = "#` + view + `"`)
			p.wait(loaded(view))
			within(t, p, width, view)
			a.checkPage(t, p, fmt.Sprint(view, ", ", width))
		}
	}

	p.open(d.url()+"dashboard/?#regions", 1280, 720, false, false)
	p.wait(shows("#regions-table", `RespDB1 1 oxgw0./groupware ordered ready 1,507 \S+ KiB – 0 0 no `))
	p.run(`location.hash = "#history"`)
	p.wait(shows("#period", " 1 s per point"))

	primary.proc.Kill()
	p.run(`location.hash = "#nodes"`)
	p.wait(shows("#loads", `\(this\) primary ready`) + `&& document.querySelectorAll("#loads tbody tr").length === 1`) // the killed host has no persistence, so it is no longer listed
	clean(t, p, d)
}

// The dashboard shows an exact region's keys and missing hosts. The region's statistics count each write once.
func TestDashboardOfAnExactRegion(t *testing.T) {
	t.Parallel()
	b := chromium(t)
	hosts := startRedisHosts(t, 3, withLocks)
	hosts[1].do("SELECT 2", "RPUSH jobs:long "+strings.Repeat("x", 870))
	for range 100 {
		hosts[1].do("INCR n")
	}
	lab.Eventually(t, maxWait, func() error {
		var puts, received, reads uint64
		for _, h := range hosts {
			c := web.NewClient("groupware", h.socket)
			st, _ := c.Status(t.Context())
			c.Close()
			for _, r := range st.Regions {
				if r.Mode == "exact" {
					puts += r.Stats.Puts
					received += r.Stats.Received
					reads += r.Stats.Hits + r.Stats.Misses
				}
			}
		}
		if puts != 101 || received != 202 || reads != 0 {
			return fmt.Errorf("%d puts, %d received, %d reads; want 101, 202, 0", puts, received, reads)
		}
		return nil
	})
	d, p := showSocket(t, hosts[0].socket), b.tab()
	p.open(d.url()+"dashboard/#memory", 1280, 900, false, false)
	p.wait(shows("#top-largest", `^jobs:long Locks, list`))
	p.run(`location.hash = "#mesh"`)
	hosts[2].proc.Kill()
	p.wait(shows("#missing", `2 links are missing.*oxgw03/groupware was last heard`))
	clean(t, p, d)
}
