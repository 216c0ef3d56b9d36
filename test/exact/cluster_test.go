// SPDX-License-Identifier: Apache-2.0

//go:build linux

package exact

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/cli"
	"lateral/internal/inspect"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
	"lateral/secret"
)

func TestMain(m *testing.M) { program.Main(m, cli.Main) }

// A cluster has one service on each host, with the exact region X as database 0.
type cluster struct {
	*lab.Lab
	t     *testing.T
	procs []*lab.Proc
}

// emptyCluster has hosts, but no services yet.
func emptyCluster(t *testing.T, hosts int) *cluster {
	lab.Long(t)
	c := &cluster{lab.New(t, lab.Options{Hosts: hosts, Route: netip.MustParsePrefix("224.0.0.0/4")}), t, make([]*lab.Proc, hosts)}
	for i := range hosts {
		c.write(i, "clock", "0s")
	}
	return c
}

func newCluster(t *testing.T, hosts int, witnesses ...int) *cluster {
	c := emptyCluster(t, hosts)
	key := secret.New().Text()
	for i := range hosts {
		const region = "jcs.region.X.cacheattributes."
		text := fmt.Sprintf("%sMode=exact\n%[1]sWitness=%t\n", region, slices.Contains(witnesses, i))
		if len(witnesses) > 0 { // these clusters also cover TLS
			c.write(i, "secret", key)
			text += "jcs.auxiliary.LTCP.attributes.ClusterSecretFile=" + c.path(i, "secret")
		}
		c.write(i, "x.ccf", text)
		c.start(i)
	}
	c.whole()
	return c
}

func (c *cluster) path(i int, name string) string { return filepath.Join(c.Hosts[i].Dir, name) }

func (c *cluster) write(i int, name, text string) {
	if err := os.WriteFile(c.path(i, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) start(i int) {
	c.procs[i] = c.Hosts[i].Start("env", program.ClockFile+"="+c.path(i, "clock"), "lateral", "run", "--service", "s", "--config", c.path(i, "x.ccf"),
		"--runtime-dir", c.path(i, "run"), "--state-dir", c.path(i, "state"), "--resp", c.path(i, "resp"), "--resp", "127.0.0.1:6379", "--resp-map", "0=X")
}

// whole waits until every service reaches all members, and returns the leader's host.
func (c *cluster) whole() (leader int) {
	c.t.Helper()
	for i := range c.Hosts {
		lab.Eventually(c.t, time.Minute, func() error {
			out, _ := exec.Command("lateral", "mesh", "--json", "--wait", "1s", "--runtime-dir", c.path(i, "run")).Output()
			var r inspect.Report
			if err := json.Unmarshal(out, &r); err != nil || len(r.Exact) == 0 {
				return fmt.Errorf("%s: %v", out, err)
			}
			x := r.Exact[0]
			in := slices.DeleteFunc(slices.Clone(x.Members), func(m cache.ExactMember) bool { return !m.Reachable || m.Role == "outside" })
			if x.Problem != "" || len(in) != len(c.Hosts) || len(in) > 2 && x.SurvivesHosts == 0 {
				return fmt.Errorf("%+v", x)
			}
			leader = slices.IndexFunc(c.Hosts, func(h *lab.Host) bool { return h.Name+"/s" == x.Leader })
			return nil
		})
	}
	return leader
}

// says repeats a command of the program until it has an exit status and prints a text.
func (c *cluster) says(i int, line string, status int, text string) {
	c.t.Helper()
	lab.Eventually(c.t, 30*time.Second, func() error {
		cmd := c.Hosts[i].Command("lateral", append(strings.Fields(line), "--runtime-dir", c.path(i, "run"))...)
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != status || !strings.Contains(strings.Join(strings.Fields(string(out)), " "), text) {
			return fmt.Errorf("lateral %s: %v\n%s", line, cmd.ProcessState, out)
		}
		c.t.Logf("$ lateral %s\n%s", line, out)
		return nil
	})
}

func TestTwoHosts(t *testing.T) {
	c := newCluster(t, 2)
	c.says(0, "mesh", 0, "exact region X survives the loss of 0 voters or 0 hosts")
	c.says(0, "put X key kept", 0, "")
	c.says(1, "keys X", 0, "key")
	c.says(1, "stats", 0, "exact")
	c.says(1, "rm X key --local", 2, "cannot be limited to one node")
	c.says(1, "recover X --force", 2, "nothing to recover")
	c.procs[0].Kill()
	c.says(1, "get X key", 2, "no majority: 1 of 2 voters are reachable")
	c.says(1, "mesh", 1, "missing: oxgw01/s")
	c.says(1, "doctor", 1, "lateral recover X")
	c.says(1, "recover X", 1, "nothing was changed")
	c.says(1, "recover X --force", 0, "only oxgw01/s received")
	c.start(0)
	c.says(0, "take X key", 0, "kept")
	c.says(1, "get X key", 1, "")
}

func TestRestartsBehindAPartition(t *testing.T) {
	c := newCluster(t, 3)
	c.says(0, "put X key kept", 0, "")
	c.Hosts[0].CableOut()
	for i := 1; i < 3; i++ {
		lab.Eventually(t, time.Minute, func() error {
			if text, err := os.ReadFile(c.path(i, "state/s.members")); !strings.Contains(string(text), "oxgw01/s") {
				return fmt.Errorf("recorded: %s, %v", text, err)
			}
			return nil
		})
		c.procs[i].Kill()
	}
	c.start(1)
	c.start(2)
	c.says(1, "get X key", 2, "waiting for oxgw01/s")
	c.Heal()
	c.says(0, "recover X --force", 0, "recovered X")
	c.says(2, "get X key", 0, "kept")
}

// No DNS server can be reached from a lab, so the name might stand for a group that exists.
func TestFoundingWaitsForDNS(t *testing.T) {
	c := emptyCluster(t, 2)
	for i := range c.Hosts {
		c.write(i, "x.ccf", "jcs.region.X.cacheattributes.Mode=exact\njcs.auxiliary.LTCP.attributes.DnsPeers=peers.test:57462\n")
		c.start(i)
	}
	c.says(0, "put X key value", 2, "peers.test:57462")
}

func TestTwoHostsAndAWitness(t *testing.T) {
	c := newCluster(t, 3, 2)
	c.says(0, "mesh", 0, "voter oxgw03/s (witness, lag")
	c.says(2, "get X key", 2, "is a witness and has no data")
	for _, value := range []string{"first", "second"} {
		leader := c.whole()
		c.says(leader, "put X key "+value, 0, "")
		c.procs[leader].Kill()
		c.says(1-leader, "get X key", 0, value)
		c.start(leader)
	}
}
