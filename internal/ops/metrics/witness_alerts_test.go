// SPDX-License-Identifier: Apache-2.0

//go:build ci

package metrics

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

// fill writes megabytes of values to a database, and ignores refusals.
func fill(c *cluster.Cluster, database, prefix string, megabytes int, options ...string) {
	client, value := c.Client(1), strings.Repeat("v", 16<<10)
	client.Expect("OK", "SELECT", database)
	for i := range 64 * megabytes {
		client.Do(append([]string{"SET", fmt.Sprint(prefix, i), value}, options...)...)
	}
}

// Two hosts and a witness with a full cache raise no alert. Each fault raises one alert, on the hosts that
// have the problem or see it.
func TestAlarmsOfTwoHostsAndAWitness(t *testing.T) {
	lab.Long(t)
	for name, fault := range map[string]func(c *cluster.Cluster, w *watch){
		"none": func(c *cluster.Cluster, w *watch) {
			w.each = func() { fill(c, "1", fmt.Sprint("page", w.scrapes), 1, "EX", "86400") }
			w.pass(16 * time.Minute)
			w.alarms()
		},
		"sessions fill the memory": func(c *cluster.Cluster, w *watch) {
			limit := c.Nodes[1].Status().Memory.DataLimit >> 20
			fill(c, "0", "session", int(limit*80/100))
			w.pass(10 * time.Minute)
			w.alarmOn("LateralMemoryLow", 1, 2)
			w.each = func() { fill(c, "0", fmt.Sprint("more", w.scrapes), int(limit/4)) }
			w.pass(10 * time.Minute)
			w.alarmOn("LateralMemoryRefusing", 1, 2)
			w.each = nil
			c.Client(1).Run("FLUSHDB")
			w.pass(2 * time.Minute)
			w.alarms()
		},
		"the primary dies": func(c *cluster.Cluster, w *watch) {
			c.Kill(1)
			w.gone[0] = true
			w.pass(16 * time.Minute)
			w.alarmOn("LateralDown", 1)
		},
		"the witness dies": func(c *cluster.Cluster, w *watch) {
			c.Kill(3)
			w.gone[2] = true
			w.pass(16 * time.Minute)
			w.alarmOn("LateralDown", 3)
		},
		"a replica is partitioned, also from Prometheus": func(c *cluster.Cluster, w *watch) {
			c.Net.Partition(cluster.Addr(2), cluster.Addr(1))
			c.Net.Partition(cluster.Addr(2), cluster.Addr(3))
			w.gone[1] = true
			w.pass(16 * time.Minute)
			w.alarmOn("LateralDown", 2)
		},
		"the replica's disk is full": func(c *cluster.Cluster, w *watch) {
			c.Disks[2].SetCapacity(1)
			w.each = func() { c.Client(1).Run("INCR visits") }
			w.pass(16 * time.Minute)
			w.alarmOn("LateralNotPersisting", 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var w *watch
			options := cluster.Options{Hosts: 3, ConfigureNode: func(_ int, config *lateral.Config) { config.MaxMemory = 64 << 20 }}
			options.File = func(host int) string {
				return invitation.Regions + fmt.Sprintf("UdpDiscoveryEnabled=false\nWitness=%v\n", host == 3)
			}
			cluster.Run(t, options, func(c *cluster.Cluster) {
				w = &watch{series: map[string][]string{}, gone: map[int]bool{}, observes: true, t: t}
				for _, host := range c.Running() {
					w.add(c.Nodes[host].Node)
					c.Nodes[host].History().WatchRedis(c.Nodes[host].Server.Status)
				}
				c.Client(1).Expect("OK", "CONFIG", "SET", "maxmemory-policy-db1", "volatile-lru")
				fill(c, "1", "page", 64, "EX", "86400")
				if memory := c.Nodes[1].Status().Memory; memory.Evictions == 0 {
					c.T.Fatalf("memory = %+v, want a full cache", memory)
				}
				w.pass(time.Minute)
				fault(c, w)
			})
			w.checkAlerts(t)
		})
	}
}
