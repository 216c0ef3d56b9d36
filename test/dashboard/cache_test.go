// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/app/web"
)

// TestFullCacheAndStoppedHost opens the replica's dashboard while database 1 is at its memory limit, and then stops the primary.
// The dashboard's views must agree on the database's size and the hosts' states.
func TestFullCacheAndStoppedHost(t *testing.T) {
	b := chromium(t)
	d, p := startRedisDemo(t), b.tab()
	d.lateral("status", "--wait", "1m")
	c := d.connect(d.ports[1], "pages", []string{"CONFIG", "SET", "maxmemory-policy-db1", "allkeys-lru", "maxmemory-db1", "2mb"}, []string{"SELECT", "1"})
	for i := range 300 {
		if _, err := c.Do("SET", fmt.Sprint("page:", 100+i), strings.Repeat("p", 10_000)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Do("SET", "flag", "true"); err != nil {
		t.Fatal(err)
	}
	repeat(t, c, slices.Repeat([][]string{{"GET", "flag"}}, 20)...) // enough requests for a latency sample
	replica := showSocket(t, filepath.Join(filepath.Dir(d.dir), "web2", "lateral.sock"))
	visits := 0
	visit := func(view, expected string) {
		t.Helper()
		p.run(`location.hash = "#` + view + `"`)
		p.wait(expected)
		visits++
		p.saveForReview(fmt.Sprintf("%02d-%s.png", visits, view))
	}

	const size = `2\.0 MiB of 2\.0 MiB`
	p.open(replica.url()+"dashboard/", 1280, 1200, false, false)
	visit("overview", strings.Join([]string{healthy, shows("#status-databases", ` 1 209 `+size+` 92 allkeys-lru`),
		shows("#tile-loss", `✓ No problem 92 keys evicted from database 1`), shows("#figure-latency", `\d \S*s p99 \S+ \S*s, last minute`),
		shows("#load [data-chart=size]", `database 1 2 MiB`), shows("#load [data-chart=latency]", "p99"), shows("#size-legend", "can exceed the memory for keys")}, "&&"))
	visit("history", shows("#charts .plot", "^Operations")+"&&"+shows("#charts [data-chart=evictions] .series", "database 1"))
	visit("regions", shows("#regions-table", `database 1 ready 209 `+size+` .* 92 `))
	visit("memory", shows("#top-regions", `database 1 209 keys, no TTL; includes \S+ KiB of overhead `+size))
	p.run(`(s => { s.value = "RespDB1"; s.dispatchEvent(new Event("change")) })(document.querySelector("#memory-form select"))`)
	p.wait(shows("#top-prefixes", `flag database 1, 1 key, no TTL 8 B`))
	list(p, "RespDB1", "is", "flag")
	click(p, "flag")
	visit("keys", shows("#keys-list", `^flag string 8 B no TTL`)+"&&"+shows("#element", `Size 8 B Value length 4 B`))

	hostsAre := func(first, second string) {
		t.Helper()
		rows := `web1 ` + first + ` .* web2 \(this\) ` + second + ` `
		for _, table := range [][2]string{{"overview", "#status-hosts"}, {"nodes", "#loads"}, {"mesh", "#hosts"}} {
			visit(table[0], shows(table[1], rows)+`&& document.querySelectorAll("`+table[1]+` tbody tr").length === 2`)
		}
	}
	hostsAre("primary ready", "replica ready")
	p.wait(shows("#grids", "linked") + "&& !" + shows("#grids", "mesh"))
	primary := web.NewClient("lateral", filepath.Join(d.dir, "lateral.sock"))
	defer primary.Close()
	st, err := primary.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(st.PID, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	hostsAre("replica stopped", "primary ready")
	p.wait(shows("#mesh-log", `web1: stopped`) + "&& !" + shows("#mesh-log", `\bleft\b`))
	visit("history", shows("#events", `web1 stopped`)+"&& !"+shows("#events", `\bleft\b`))
	visit("activity", loaded("activity"))
	visit("changes", loaded("changes"))
	clean(t, p, replica)
	p.do("Page.navigate", object{"url": "about:blank"})
}
