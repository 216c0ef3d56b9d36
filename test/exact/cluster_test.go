// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package exact

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
)

// emptyCluster returns hosts that map region X of x.ccf to database 0. It does not start their
// services.
func emptyCluster(t *testing.T, hosts int) *process.Cluster {
	c := process.New(t, process.Options{Hosts: hosts})
	for _, h := range c.Hosts {
		h.UseFile("s", "x.ccf", "--resp", "127.0.0.1:6379", "--resp-map", "0=X")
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

// awaitWhole waits until every service reaches all members, and returns the leader's host.
func awaitWhole(c *process.Cluster) (leader int) {
	c.T.Helper()
	for i := range c.Hosts {
		lab.Eventually(c.T, time.Minute, func() error {
			out, _ := exec.Command(c.Hosts[i].Program, "mesh", "--json", "--wait", "1s", "--runtime-dir", c.Hosts[i].Path("run")).Output()
			var r inspect.Report
			if err := json.Unmarshal(out, &r); err != nil || len(r.Exact) == 0 {
				return fmt.Errorf("%s: %v", out, err)
			}
			x := r.Exact[0]
			in := slices.DeleteFunc(slices.Clone(x.Members), func(m cache.ExactMember) bool { return !m.Reachable || m.Role == "outside" })
			if x.Problem != "" || len(in) != len(c.Hosts) || len(in) > 2 && x.SurvivesHosts == 0 {
				return fmt.Errorf("the group is not complete: %+v", x)
			}
			leader = slices.IndexFunc(c.Hosts, func(h *process.Host) bool { return h.Name+"/s" == x.Leader })
			return nil
		})
	}
	return leader
}

// awaitGroup waits until host i's view of the Raft group satisfies wanted.
func awaitGroup(c *process.Cluster, i int, what string, wanted func(*cache.ExactStatus) bool) {
	c.T.Helper()
	lab.Eventually(c.T, lab.MaxWait, func() error {
		st, err := c.Hosts[i].HTTP.Status(c.T.Context())
		groups := health.ExactRegions([]cache.Status{st})
		if len(groups) == 0 || !wanted(&groups[0].ExactStatus) {
			return fmt.Errorf("groups on host %d = %+v, %v, want %s", i, groups, err, what)
		}
		return nil
	})
}

// awaitNoQuorum waits until host 1 refuses reads and advises a recovery, because host 0 is missing.
func awaitNoQuorum(c *process.Cluster) {
	c.T.Helper()
	awaitGroup(c, 1, "the advice to recover", func(x *cache.ExactStatus) bool { return x.Advice == cache.AdviceRecover })
	c.Hosts[1].AwaitOutput("get X key", 2, "oxgw01/s")
}

func TestTwoHosts(t *testing.T) {
	c := newCluster(t, 2)
	c.Hosts[0].AwaitOutput("mesh --json", 0, `"survives_voters": 0, "survives_hosts": 0`)
	c.Hosts[0].AwaitOutput("put X key kept", 0, "")
	c.Hosts[1].AwaitOutput("keys X", 0, "key")
	c.Hosts[1].AwaitOutput("stats", 0, "exact")
	c.Hosts[1].AwaitOutput("rm X key --local", 2, "")
	c.Hosts[1].AwaitOutput("recover X --force --yes", 2, "")
	c.Hosts[0].Kill()
	awaitNoQuorum(c)
	c.Hosts[1].AwaitOutput("mesh", 1, "oxgw01/s")
	c.Hosts[1].AwaitReport("doctor", 1, health.Refusing, "oxgw01/s", "lateral recover X")
	c.Hosts[1].AwaitOutput("status", 1, "lateral recover X")
	c.Hosts[1].AwaitProblem(c.Hosts[0])
	c.Hosts[1].AwaitOutput("recover X", 1, "--force")
	awaitNoQuorum(c)
	c.Hosts[1].AwaitOutput("recover X --force --yes", 0, "oxgw01/s")
	c.Hosts[0].Launch()
	c.Hosts[0].AwaitOutput("take X key", 0, "kept")
	c.Hosts[1].AwaitOutput("get X key", 1, "")
	c.Hosts[1].AwaitHealthy()
}

func TestRestartsBehindAPartition(t *testing.T) {
	c := newCluster(t, 3)
	c.Hosts[0].AwaitOutput("put X key kept", 0, "")
	c.Hosts[0].CableOut()
	for i := 1; i < 3; i++ {
		lab.Eventually(t, time.Minute, func() error {
			if text, err := os.ReadFile(c.Hosts[i].Path("state/s.members")); !strings.Contains(string(text), "oxgw01/s") {
				return fmt.Errorf("member file = %s, %v, want it to list oxgw01/s", text, err)
			}
			return nil
		})
		c.Hosts[i].Kill()
	}
	c.Hosts[1].Launch()
	c.Hosts[2].Launch()
	c.Hosts[1].AwaitOutput("get X key", 2, "oxgw01/s")
	c.Heal()
	c.Hosts[0].AwaitOutput("recover X --force --yes", 0, "")
	c.Hosts[2].AwaitOutput("get X key", 0, "kept")
}

// No Raft group is formed while a DnsPeers name cannot be resolved, because the name might lead to an existing group.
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
	c.Hosts[0].AwaitOutput("mesh --json", 0, `"name": "oxgw03/s", "role": "voter", "witness": true, "reachable": true`)
	c.Hosts[2].AwaitOutput("get X key", 2, "witness")
	for _, value := range []string{"first", "second"} {
		leader := awaitWhole(c)
		c.Hosts[leader].AwaitOutput("put X key "+value, 0, "")
		c.Hosts[leader].Kill()
		c.Hosts[1-leader].AwaitOutput("get X key", 0, value)
		c.Hosts[leader].Launch()
	}
}
