// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

const twoModes = `jcs.auxiliary.LTCP.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.LTCP.attributes.UdpDiscoveryPort=6780
jcs.region.App=LTCP
jcs.region.App.cacheattributes.Mode=ordered
jcs.region.Jobs=LTCP
jcs.region.Jobs.cacheattributes.Mode=replicate
`

// TestDashboardPartition takes the same lock of a replicated region on both sides of a partition. After the
// partition heals, the dashboard and lateral doctor must report the conflicting writes.
func TestDashboardPartition(t *testing.T) {
	t.Parallel()
	b := chromium(t)
	net := lab.New(t, lab.Options{Hosts: 2})
	var sockets [2]string
	for i, h := range net.Hosts {
		sockets[i], _ = serveOn(t, h, 57462, twoModes)
	}
	d, p := showSocket(t, sockets[0]), b.tab()
	p.open(d.url()+"dashboard/#mesh", 1280, 900, false, false)
	p.wait(verdictText + `.includes("Mesh complete 1 of 1 link")`)
	p.wait(`document.querySelector("#order").innerText.includes("The primary is oxgw0")`)

	net.Partition(net.Hosts[0], net.Hosts[1])
	// The time of the last contact is there as soon as the host is shown as unreachable.
	p.wait(`(window.firstShown ??= /unreachable.{0,11}/.exec(document.querySelector("#hosts").textContent)?.[0]) === "unreachable: last seen"`)
	p.wait(verdictText + `.includes("Mesh incomplete")`)
	const markup = "<img src=x>:1"
	for _, socket := range sockets {
		c := web.NewClient("groupware", socket)
		defer c.Close()
		put := cache.Command{Op: cache.PutIfAbsent, Region: "Jobs", Key: markup, Value: cache.Value{Bytes: socket}}
		if _, err := c.Do(t.Context(), put); err != nil {
			t.Fatal(err)
		}
	}
	net.Heal()
	p.run(`location.hash = "#overview"`)
	p.wait(tile("loss", "Writes collide"))
	p.wait(`/<img src=x>:\*.*jcs.region.Jobs.cacheattributes.Mode=ordered/.test(document.querySelector("#problems [data-code=colliding]")?.textContent)`)
	clean(t, p, d)

	lab.Eventually(t, maxWait, func() error {
		doctor, _ := net.Hosts[0].Command("lateral", "doctor", "--runtime-dir", filepath.Dir(sockets[0])).Output() // doctor exits with an error if it has warnings
		for _, want := range []string{"Jobs.cacheattributes.Mode=ordered", "cache.ccf:12"} {
			if !strings.Contains(string(doctor), want) {
				return fmt.Errorf("lateral doctor lacks %q:\n%s", want, doctor)
			}
		}
		return nil
	})
}
