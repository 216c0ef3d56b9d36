// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
)

// Redisson reads connected_slaves, and waits for that many replicas after each change of a lock. WAIT
// must therefore reach that number on every host that serves clients.
func TestWaitReachesConnectedSlaves(t *testing.T) {
	withWitness := func(host int) string { return fmt.Sprintf("%sWitness=%v\n", invitation.Regions, host == 3) }
	for name, topology := range map[string]struct {
		options cluster.Options
		killed  int
		asked   []int
		want    int
	}{
		"one host":                  {cluster.Options{Hosts: 1}, 0, []int{1}, 0},
		"two hosts":                 {cluster.Options{}, 0, []int{1, 2}, 1},
		"three hosts":               {cluster.Options{Hosts: 3}, 0, []int{1, 2, 3}, 2},
		"a light host":              {cluster.Options{Hosts: 3, Light: 3}, 0, []int{1, 2, 3}, 1},
		"a witness":                 {cluster.Options{Hosts: 3, File: withWitness}, 0, []int{1, 2}, 1},
		"a witness and a lost host": {cluster.Options{Hosts: 3, File: withWitness}, 2, []int{1}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, topology.options, func(c *cluster.Cluster) {
				if topology.killed != 0 {
					c.Kill(topology.killed)
				}
				time.Sleep(5 * time.Second)
				for _, host := range topology.asked {
					client := c.Client(host)
					client.Expect("OK", "SET", "lock", "1")
					if info := client.Words("INFO replication"); !strings.Contains(info, fmt.Sprintf("connected_slaves:%d\r", topology.want)) {
						c.T.Errorf("INFO on h%d = %q, want connected_slaves:%d", host, info, topology.want)
					}
					client.Expect(fmt.Sprint("#", topology.want), "WAIT", fmt.Sprint(topology.want), "1000")
				}
			})
		})
	}
}
