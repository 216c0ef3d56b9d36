// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
)

const (
	endpointWitness = invitation.Regions + invitation.Endpoint + "Witness=true\n"
	regionWitness   = invitation.Regions + "jcs.region.Locks.cacheattributes.Mode=exact\njcs.region.Locks.cacheattributes.Witness=true\n"
)

// openWithFile opens a stopped host with another cache.ccf, and closes it again.
func openWithFile(c *cluster.Cluster, host int, file string) error {
	o := c.Options
	o.File = cluster.Same(file)
	settings, _, err := o.Settings(host)
	if err != nil {
		c.T.Fatal(err)
	}
	n, err := c.Open(cluster.Machine{Addr: cluster.Addr(host), Disk: c.Disks[host]}, lateral.Config{Host: fmt.Sprint("h", host), CCF: settings, StateDir: "/state"})
	if err == nil {
		n.Close()
	}
	return err
}

// The host that stops last may have the only copy of a write. It must not start as a witness, and its
// refusal must leave that write intact.
func TestHostWithDataIsNoWitness(t *testing.T) {
	for name, file := range map[string]string{"endpoint": endpointWitness, "exact region": regionWitness, "without files": endpointWitness + "jcs.default.cacheattributes.Persist=false"} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				c.Stop(1)
				c.Client(2).Run("SET last 1")
				c.Stop(2)
				if err := openWithFile(c, 2, file); !strings.Contains(fmt.Sprint(err), "cannot start as a witness") {
					t.Fatalf("Open as a witness = %v, want a refusal", err)
				}
				c.Boot(1, 2)
				c.Client(1).Expect("1", "GET", "last")
			})
		})
	}
}

// A host that has always been alone may become a witness only if it has stored nothing.
func TestOnlyAnEmptySingleHostBecomesAWitness(t *testing.T) {
	for request, refused := range map[string]bool{"GET k": false, "SET k v": true} {
		cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
			c.Client(1).Run(request)
			c.Stop(1)
			if err := openWithFile(c, 1, endpointWitness); (err != nil) != refused {
				t.Errorf("Open as a witness after %s = %v, want refused=%t", request, err, refused)
			}
		})
	}
}

// The missing witnesses may know of a later list of hosts, so a takeover cannot promise that it loses nothing.
func TestTakeoverPromisesNothing(t *testing.T) {
	file := func(host int) string {
		if host > 1 {
			return endpointWitness
		}
		return invitation.Regions
	}
	cluster.Run(t, cluster.Options{Hosts: 3, File: file}, func(c *cluster.Cluster) {
		time.Sleep(10 * time.Second)
		c.Isolate(1)
		time.Sleep(10 * time.Second)
		risk, err := c.Nodes[1].Takeover(t.Context(), false)
		if err != nil || !strings.Contains(risk, "that this host lacks is lost") {
			t.Errorf("Takeover = %q, %v; want a warning of lost writes", risk, err)
		}
	})
}
