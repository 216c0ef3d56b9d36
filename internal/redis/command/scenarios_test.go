// SPDX-License-Identifier: Apache-2.0

package command_test

import (
	"bufio"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/resptest"
)

const scenarioFiles = "testdata/*.txt"

func newClient(t testing.TB, region string, inPlace bool) *resptest.Client {
	n := resptest.NewNode(t)
	return resptest.NewClient(resptest.Keyspace(t, "0="+region+",1=Other", func(name string) keyspace.Backend { return n.Backend(name, inPlace) }))
}

// The command scenarios in testdata pass in local and replicated regions, both with direct memory access ("in place")
// and through the Store interface ("general").
func TestScenarios(t *testing.T) {
	scenarios := resptest.ReadScenarios(t, scenarioFiles)
	for _, region := range []string{"Local", "Replicated"} {
		for path, inPlace := range map[string]bool{"in place": true, "general": false} {
			t.Run(region+" "+path, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newClient(t, region, inPlace)
					for _, scenario := range scenarios {
						c.Do(resptest.Words("SELECT 0"))
						c.Do(resptest.Words("FLUSHALL"))
						for _, step := range scenario {
							step.Check(t, c.Do(resptest.Words(step.Request)))
						}
					}
				})
			})
		}
	}
}

// The scenarios give the same replies when their steps are grouped into transactions. Later steps verify what each
// transaction committed.
func TestScenariosInTransactions(t *testing.T) {
	scenarios := resptest.ReadScenarios(t, scenarioFiles)
	for _, region := range []string{"Local", "Replicated"} {
		synctest.Test(t, func(t *testing.T) {
			c := newClient(t, region, true)
			for _, size := range []int{1, 2, 3, 7, 1000} {
				for _, scenario := range scenarios {
					c.Do(resptest.Words("SELECT 0"))
					c.Do(resptest.Words("FLUSHALL"))
					for len(scenario) > 0 {
						scenario = playTransaction(t, c, scenario, size)
					}
				}
			}
		})
	}
}

// playTransaction runs up to size steps in one transaction, and returns the remaining steps. A step that fails or
// blocks runs outside a transaction.
func playTransaction(t *testing.T, c *resptest.Client, steps resptest.Scenario, size int) (rest resptest.Scenario) {
	n := 0
	for n < min(size, len(steps)) && steps[n].Reply != "blocked" && !strings.HasPrefix(steps[n].Reply, "-") {
		n++
	}
	play := func() {
		for _, step := range steps[:max(n, 1)] {
			step.Check(t, c.Do(resptest.Words(step.Request)))
		}
	}
	if n == 0 {
		play()
		return steps[1:]
	}
	if err := c.Session.Transaction().Run(true, play); err != nil {
		t.Errorf("%s: %v", steps[0].Where, err)
	}
	return steps[n:]
}

func TestEveryCommandHasAScenario(t *testing.T) {
	table := command.NewTable(nil)
	untested := table.All()
	for _, step := range slices.Concat(resptest.ReadScenarios(t, scenarioFiles)...) {
		if !strings.HasPrefix(step.Reply, "-ERR wrong number") {
			cmd := table.Lookup(resptest.Words(step.Request)[0])
			untested = slices.DeleteFunc(untested, func(other *command.Command) bool { return other == cmd })
		}
	}
	for _, cmd := range untested {
		t.Errorf("%s is in none of %s", cmd.Name, scenarioFiles)
	}
}

// The scenario steps that are marked as Redis-compatible also pass against a real Redis 7.4.
//
//ci:smoke
func TestScenariosAsRedis(t *testing.T) {
	lab.Long(t)
	conn, err := net.Dial("tcp", redistest.Redis74.Start(t, "--databases", "2").Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	in := bufio.NewReader(conn)
	do := func(request string) string {
		var out wire.Writer
		args := resptest.Words(request)
		out.Array(len(args))
		for _, arg := range args {
			out.Bytes(arg)
		}
		conn.Write(out.B)
		reply, err := resptest.ReadReply(in)
		if err != nil {
			t.Fatalf("%s: %v", request, err)
		}
		return reply
	}
	for _, scenario := range resptest.ReadScenarios(t, scenarioFiles) {
		do("SELECT 0")
		do("FLUSHALL")
		for _, step := range scenario {
			if step.AsRedis {
				step.Check(t, do(step.Request))
			}
		}
	}
}

// Whatever the arguments are, a command writes exactly one reply.
func FuzzCommands(f *testing.F) {
	for _, scenario := range resptest.ReadScenarios(f, scenarioFiles) {
		var requests []string
		for _, step := range scenario {
			requests = append(requests, step.Request)
		}
		f.Add(strings.Join(requests, "\n"))
	}
	c := newClient(f, "Replicated", true)
	c.ScriptTime /= 1000
	f.Fuzz(func(t *testing.T, requests string) {
		c.Do(resptest.Words("SELECT 0"))
		c.Do(resptest.Words("FLUSHALL"))
		for request := range strings.Lines(requests) {
			args := resptest.Words(request)
			if len(args) == 0 {
				continue
			}
			reply := c.Do(args)
			first, err := resptest.ReadReply(bufio.NewReader(strings.NewReader(string(c.Out.B))))
			if err != nil || first != reply {
				t.Fatalf("output of %q = %q, %v; want exactly one reply", request, c.Out.B, err)
			}
		}
	})
}
