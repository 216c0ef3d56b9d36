// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package dashboard

import (
	"errors"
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
jcs.auxiliary.LTCP.attributes.TakeoverAfter=5s
`

// TestDashboardPartition takes the same locks on both sides of a partition.
// After it heals, the dashboard, lateral mesh and lateral doctor must report the conflicting writes.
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
	p.wait(`document.querySelector("#order").innerText.includes("The primary is oxgw0") && document.querySelector("#partitions").hidden`)

	net.Partition(net.Hosts[0], net.Hosts[1])
	p.wait(verdictText + `.includes("Mesh incomplete")`)
	const markup = "<img src=x>:1"
	for _, socket := range sockets {
		c := web.NewClient("groupware", socket)
		defer c.Close()
		for _, lock := range [][2]string{{"App", "lock:7f3a9c01d2e84b56"}, {"App", markup}, {"Jobs", markup}} {
			put := cache.Command{Op: cache.PutIfAbsent, Region: lock[0], Key: lock[1], Value: cache.Value{Bytes: socket}}
			if _, err := c.Do(t.Context(), put); err != nil {
				t.Fatal(err)
			}
		}
	}
	net.Heal()
	p.wait(`[...document.querySelectorAll("#partitions li")].map(li => li.textContent).join() === "App <img src=x>:1,App lock:7f3a…"`)
	p.wait(`document.querySelector("#banners").textContent.includes("2 keys were written on both sides")`)
	p.run(`location.hash = "#overview"`)
	p.wait(tile("loss", "Writes collide"))
	p.wait(`/<img src=x>:\*.*jcs.region.Jobs.cacheattributes.Mode=ordered/.test(document.querySelector("#tile-loss").textContent)`)
	p.run(`location.hash = "#history"`)
	p.wait(shows("#charts [data-chart=loss] .series", "discarded after a partition"))
	clean(t, p, d)

	for i, h := range net.Hosts {
		lab.Eventually(t, maxWait, func() error {
			mesh := h.Run("lateral", "mesh", "--wait", "30s", "--runtime-dir", filepath.Dir(sockets[i]))
			if !strings.Contains(mesh, "the primary is oxgw0") || !strings.Contains(mesh, "App lock:7f3a…") {
				return errors.New("lateral mesh lacks the primary or the keys:\n" + mesh)
			}
			return nil
		})
	}
	lab.Eventually(t, maxWait, func() error {
		doctor, _ := net.Hosts[0].Command("lateral", "doctor", "--runtime-dir", filepath.Dir(sockets[0])).Output() // doctor exits with an error if it has warnings
		for _, want := range []string{"Jobs.cacheattributes.Mode=ordered", "cache.ccf:12", "were discarded (keys changed: 2"} {
			if !strings.Contains(string(doctor), want) {
				return fmt.Errorf("lateral doctor lacks %q:\n%s", want, doctor)
			}
		}
		return nil
	})
	if said := net.Hosts[1].Run("lateral", "acknowledge", "--runtime-dir", filepath.Dir(sockets[1])); !strings.Contains(said, "acknowledged: ") {
		t.Errorf("output of lateral acknowledge = %s, want a confirmation", said)
	}
	p.wait(`!/discarded|given up|both sides/.test(document.querySelector("#banners").textContent)`)
}
