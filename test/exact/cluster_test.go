// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package exact

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
)

// emptyCluster returns hosts that map region X of x.ccf to database 0. It does not start their
// services.
func emptyCluster(t *testing.T, hosts int) *process.Cluster {
	c := process.New(t, process.Options{Hosts: hosts})
	for _, h := range c.Hosts {
		h.UseFile("s", "x.ccf", "--resp", "127.0.0.1:6379", "--resp-map", "0=X", "--save", "")
		h.Write("clock", "0s")
		h.Env = append(h.Env, program.ClockFile+"="+h.Path("clock"))
	}
	return c
}

func newCluster(t *testing.T, hosts int, witnesses ...int) *process.Cluster {
	c := emptyCluster(t, hosts)
	key := secret.New().Text()
	for i := range hosts {
		const region = "jcs.region.X.cacheattributes."
		text := fmt.Sprintf("%sMode=exact\n%[1]sWitness=%t\n", region, slices.Contains(witnesses, i))
		if len(witnesses) > 0 { // these clusters also cover TLS
			c.Hosts[i].Write("secret", key)
			text += "jcs.auxiliary.LTCP.attributes.ClusterSecretFile=" + c.Hosts[i].Path("secret")
		}
		c.Hosts[i].Write("x.ccf", text)
		c.Hosts[i].Launch()
	}
	awaitWhole(c)
	return c
}

// awaitWhole waits until every service lists all hosts as in sync or as witnesses, and returns the
// primary's host.
func awaitWhole(c *process.Cluster) (primary int) {
	c.T.Helper()
	for _, host := range c.Hosts {
		lab.Eventually(c.T, time.Minute, func() error {
			st, err := host.HTTP.Status(c.T.Context())
			if err != nil || st.Order == nil {
				return fmt.Errorf("%s has no status of its databases: %v", host.Name, err)
			}
			lags := func(h cache.HostStatus) bool { return h.State != cache.HostCurrent && !(h.Witness && h.Votes) }
			primary = slices.IndexFunc(c.Hosts, func(h *process.Host) bool { return strings.HasPrefix(st.Order.Primary, h.Name+"/") })
			if primary < 0 || st.Order.Problem != "" || len(st.Order.Hosts) != len(c.Hosts) || slices.ContainsFunc(st.Order.Hosts, lags) {
				return fmt.Errorf("the cluster is not complete on %s: %+v", host.Name, st.Order)
			}
			return nil
		})
	}
	return primary
}

// If the primary of two hosts stops responding, the other host waits for a recovery.
func TestTwoHosts(t *testing.T) {
	c := newCluster(t, 2)
	primary := awaitWhole(c)
	lost, other := c.Hosts[primary], c.Hosts[1-primary]
	lost.AwaitOutput("put X key kept", 0, "")
	other.AwaitOutput("keys X", 0, "key")
	other.AwaitOutput("stats", 0, "exact")
	other.AwaitOutput("rm X key --local", 2, "")
	other.AwaitOutput("recover X --force --yes", 2, "")
	lost.CableOut()
	other.AwaitProblem(lost)
	lost.Kill()
	other.AwaitOutput("recover X", 1, "--force")
	other.AwaitOutput("recover X --force --yes", 0, lost.Name)
	c.Heal()
	lost.Launch()
	lost.AwaitOutput("take X key", 0, "kept")
	other.AwaitOutput("get X key", 1, "")
}

func TestRestartsBehindAPartition(t *testing.T) {
	c := newCluster(t, 3)
	c.Hosts[0].AwaitOutput("put X key kept", 0, "")
	c.Hosts[0].CableOut()
	for i := 1; i < 3; i++ {
		c.Hosts[i].Kill()
	}
	c.Hosts[1].Launch()
	c.Hosts[2].Launch()
	c.Hosts[1].AwaitOutput("get X key", 2, "oxgw01")
	c.Heal()
	c.Hosts[2].AwaitOutput("get X key", 0, "kept")
}

// No cluster is founded while a DnsPeers name cannot be resolved, because the name might lead to an existing cluster.
// The test network has no DNS server.
func TestFoundingWaitsForDNS(t *testing.T) {
	c := emptyCluster(t, 2)
	for i := range c.Hosts {
		c.Hosts[i].Write("x.ccf", "jcs.region.X.cacheattributes.Mode=exact\njcs.auxiliary.LTCP.attributes.DnsPeers=peers.test:57462\n")
		c.Hosts[i].Launch()
	}
	c.Hosts[0].AwaitOutput("put X key value", 2, "peers.test:57462")
}

func TestTwoHostsAndAWitness(t *testing.T) {
	c := newCluster(t, 3, 2)
	c.Hosts[2].AwaitOutput("get X key", 2, "witness")
	for _, value := range []string{"first", "second"} {
		primary := awaitWhole(c)
		c.Hosts[primary].AwaitOutput("put X key "+value, 0, "")
		c.Hosts[primary].Kill()
		c.Hosts[1-primary].AwaitOutput("get X key", 0, value)
		c.Hosts[primary].Launch()
	}
}
