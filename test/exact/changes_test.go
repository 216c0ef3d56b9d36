// SPDX-License-Identifier: Apache-2.0

//go:build linux

package exact

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/secret"
)

// The tests of this file follow the manual's steps for changing a running cluster.

const replicatedX = "jcs.region.X.cacheattributes.Mode=replicate\njcs.region.X.cacheattributes.Acks=linked\n"

// manualLines returns the first properties block under a heading of the manual.
func manualLines(t *testing.T, page, heading string) string {
	text, err := os.ReadFile("../../docs/" + page)
	block := regexp.MustCompile("(?s)\n## " + heading + "\n.*?```properties\n(.*?) *```").FindSubmatch(text)
	if block == nil {
		t.Fatalf("%s has no lines under %q: %v", page, heading, err)
	}
	return string(block[1])
}

func replicatedCluster(t *testing.T, hosts int) *cluster {
	c := emptyCluster(t, hosts)
	for i := range hosts {
		c.write(i, "x.ccf", replicatedX)
		c.start(i)
	}
	for i := range hosts {
		c.gate(i)
	}
	return c
}

// gate is what the rolling loop waits for. It does not try again.
func (c *cluster) gate(i int) {
	c.t.Helper()
	for _, line := range []string{"ready --wait 60s", fmt.Sprint("mesh --wait 60s --nodes ", len(c.Hosts))} {
		out, err := c.Hosts[i].Command("lateral", append(strings.Fields(line), "--runtime-dir", c.path(i, "run"))...).CombinedOutput()
		if err != nil {
			c.t.Fatalf("lateral %s on host %d: %v\n%s", line, i, err, out)
		}
	}
}

func (c *cluster) restartWith(i int, file string) {
	c.t.Helper()
	c.procs[i].Signal(syscall.SIGTERM)
	if err := c.procs[i].Wait(time.Minute); err != nil {
		c.t.Fatalf("the stop of host %d: %v\n%s", i, err, strings.Join(c.procs[i].Lines(), "\n"))
	}
	c.write(i, "x.ccf", file)
	c.start(i)
}

// answers sends Redis commands to a host. Each is followed by " -> " and the start of its reply.
func (c *cluster) answers(i int, exchanges ...string) {
	c.t.Helper()
	conn := c.connect(i)
	defer conn.Close()
	for _, exchange := range exchanges {
		line, want, _ := strings.Cut(exchange, " -> ")
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		reply, err := conn.Do(c.t.Context(), args...).Result()
		if err != nil {
			reply = err
		}
		if got := fmt.Sprint(reply); !strings.HasPrefix(got, want) {
			c.t.Errorf("host %d: %s answers %q, want %q", i, line, got, want)
		}
	}
}

func TestChangeOfModeByTheManual(t *testing.T) {
	exactX := strings.ReplaceAll(manualLines(t, "changes.md", "Changing the mode of a region"), "Locks", "X")
	for _, hosts := range []int{2, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			c := replicatedCluster(t, hosts)
			c.answers(0, "SET lock first NX EX 1000 -> OK", "RPUSH list b c -> 2", "LPUSH list a -> 3", "ZADD ranks 2 two 1 one -> 2", "SADD set m -> 1",
				"HSET hash f v -> 1", "XADD stream 5-1 f v -> 5-1", "SET ends: v -> OK")
			count := 0
			for round, file := range []string{exactX, replicatedX} {
				last := hosts - 1
				for i := range hosts {
					count++
					c.answers(last, fmt.Sprint("INCR counter -> ", count))
					c.restartWith(i, file)
					c.gate(i)
					if i == 0 {
						c.answers(i, "SET lock second NX -> LOADING not ready: the region is loading, as its mode is being changed: X: it has Mode=",
							"INFO persistence -> # Persistence\r\nloading:0")
						c.says(i, "mesh", 1, "region X: Mode is exact on")
						c.says(last, "mesh", 1, "region X: Mode is exact on")
					}
				}
				for i := range hosts {
					c.says(i, "mesh", 0, "mesh complete")
					c.answers(i, "SET lock second NX -> redis: nil", "TTL lock -> 9", "LRANGE list 0 -1 -> [a b c]", "ZRANGE ranks 0 -1 -> [one two]", "SMEMBERS set -> [m]",
						"XRANGE stream - + -> [[5-1 [f v]]]", "XADD stream 5-1 f v -> ERR", "GET ends: -> v", "TTL set -> -1", "DBSIZE -> 8",
						fmt.Sprintf("HSET hash f %d-%d -> 0", round, i), fmt.Sprintf("HGET hash f -> %d-%d", round, i), "RPUSH list d -> 4", "RPOP list -> d")
				}
			}
		})
	}
}

func TestAddingASecretByTheManual(t *testing.T) {
	c := replicatedCluster(t, 2)
	c.answers(0, "SET session anna -> OK")
	lines, key := manualLines(t, "security.md", "Adding a secret to a running cluster"), secret.New().Text()
	optional := func(i int) string {
		return replicatedX + strings.ReplaceAll(lines, "/etc/lateral/cluster.secret", c.path(i, "secret"))
	}
	required := func(i int) string {
		return regexp.MustCompile(".*AllowUnauthenticatedPeers.*").ReplaceAllString(optional(i), "")
	}
	for i, note := range []string{"these peers do not use it yet: oxgw02/s", "all linked peers use it"} {
		c.write(i, "secret", key)
		c.restartWith(i, optional(i))
		c.gate(i)
		c.says(i, "mesh", 0, note)
		c.procs[i].WaitLine("anyone can still join", time.Minute)
	}
	c.says(0, "doctor", 1, "still accepts peers without the secret")
	for i := range c.Hosts {
		c.restartWith(i, required(i))
		c.gate(i)
		c.answers(i, "GET session -> anna")
	}

	// A host comes back with a secret that the others have dropped.
	c.write(1, "other", secret.New().Text())
	c.restartWith(1, replicatedX+"jcs.auxiliary.LTCP.attributes.ClusterSecretFile="+c.path(1, "other"))
	c.says(1, "ready", 1, "uses another secret")
	c.says(1, "mesh", 1, "alone beside members")
	c.answers(1, "GET session -> LOADING")
	c.says(0, "ready", 0, "")
	c.answers(0, "GET session -> anna")
}

func TestChangeOfALimitByTheManual(t *testing.T) {
	c := replicatedCluster(t, 2)
	for key := range 20 {
		c.answers(0, fmt.Sprintf("SET %d v -> OK", key))
	}
	small := replicatedX + "jcs.region.X.cacheattributes.MaxObjects=10\n"
	c.restartWith(0, small)
	c.gate(0)
	named := "region X: MaxObjects is 10 on oxgw01/s (" + c.path(0, "x.ccf") + ":3), but 100000 on oxgw02/s (default)"
	for i := range c.Hosts {
		for _, command := range []string{"mesh", "verify", "doctor", "doctor --cluster"} {
			c.says(i, command, 1, named)
		}
		c.procs[i].WaitLine("settings differ", time.Minute)
	}

	// A reload does not apply the limit, so the nodes still differ.
	c.write(1, "x.ccf", small)
	c.procs[1].Signal(syscall.SIGHUP)
	c.procs[1].WaitLine("reload: needs a restart", time.Minute)
	c.says(1, "mesh", 1, named)

	c.restartWith(1, small)
	c.gate(1)
	c.says(0, "mesh", 0, "mesh complete")
}
