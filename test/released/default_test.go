// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

var databases = []region{database0, database1}

// patient holds ccf lines that keep a stalled test machine from looking like a partition or clock skew.
const patient = `jcs.auxiliary.LTCP.attributes.LinkTimeout=2m
jcs.auxiliary.LTCP.attributes.MaxClockSkew=0
`

// newDefaultCluster starts a host for each build. The first invites the others, and is the primary.
func newDefaultCluster(t *testing.T, builds ...build) *cluster {
	c := newCluster(t, layout{hosts: len(builds), regions: databases, invited: true, timeouts: patient})
	for i, n := range c.nodes {
		c.add(n, builds[i])
		n.AwaitReady()
	}
	c.awaitMesh()
	return c
}

// add starts a node after lateral join with some flags, or after lateral invite if it is the first.
func (c *cluster) add(n *node, b build, flags ...string) {
	c.t.Helper()
	if c.invitation == "" {
		c.invitation = n.enter(b, "invite")
	} else {
		n.enter(b, append([]string{"join", c.invitation}, flags...)...)
	}
	n.start(b)
}

// enter runs invite or join, and returns what it prints.
func (n *node) enter(b build, args ...string) string {
	n.T.Helper()
	out, err := n.run(b, append(args, "--config", n.Path("cache.ccf"))...)
	if err != nil {
		n.T.Fatal(err)
	}
	written, err := os.ReadFile(n.Path("cache.ccf"))
	if err != nil {
		n.T.Fatal(err)
	}
	n.Write("cache.ccf", string(written)+n.layout.timeouts)
	return out
}

func (n *node) awaitPrimary() {
	n.T.Helper()
	lab.Eventually(n.T, lab.MaxWait, func() error {
		st, err := n.HTTP.Status(n.T.Context())
		if err == nil && !st.Order.IsPrimary {
			return fmt.Errorf("%s is not the primary: %+v", n, *st.Order)
		}
		return err
	})
}

func script(source string, args ...any) action {
	return func(at target) (string, error) {
		reply, err := at.node.resp[at.region].Eval(at.node.T.Context(), source, []string{at.key}, args...).Result()
		return fmt.Sprint(reply), err
	}
}

// transaction runs commands, in which @ stands for the key, between MULTI and EXEC.
func transaction(commands ...string) action {
	return func(at target) (string, error) {
		ctx := at.node.T.Context()
		_, err := at.node.resp[at.region].TxPipelined(ctx, func(tx redis.Pipeliner) error {
			for _, text := range commands {
				var args []any
				for word := range strings.FieldsSeq(text) {
					args = append(args, strings.ReplaceAll(word, "@", at.key))
				}
				tx.Do(ctx, args...)
			}
			return nil
		})
		return "", err
	}
}

// limit increments a rate limiter's counter, which gets its TTL on creation.
func limit(milliseconds int) action {
	return script("redis.call('SET', KEYS[1], 0, 'PX', ARGV[1], 'NX') return redis.call('INCR', KEYS[1])", milliseconds)
}

// databaseSamples are test values written with transactions, scripts and consumer groups.
var databaseSamples = []sample{
	{
		name: "limiter", read: do(command("GET"), daysLeft),
		create: do(limit(1000 * days(3))), created: "1 | 3 days",
		change: do(limit(1000 * days(7))), changed: "2 | 3 days",
	},
	{
		name: "renewed", read: do(fields, daysLeft),
		create: do(transaction("HSET @ a 1", fmt.Sprint("EXPIRE @ ", days(1)))), created: "map[a:1] | 1 days",
		change: do(transaction("HSET @ b 2", fmt.Sprint("EXPIRE @ ", days(2)))), changed: "map[a:1 b:2] | 2 days",
	},
	{
		name: "consumers", read: do(command("XPENDING", "g")),
		create: do(command("XADD", "1", "f", "a"), command("XADD", "2", "f", "b"), xgroup("CREATE", "g", 0), claim("1")), created: "[1 1-0 1-0 [[worker 1]]]",
		change: do(claim("2"), command("XACK", "g", "1")), changed: "[1 2-0 2-0 [[worker 1]]]",
	},
	{
		name: "moved", read: do(command("LRANGE", 0, -1), daysLeft),
		create: do(transaction("RPUSH @.new a b", fmt.Sprint("EXPIRE @.new ", days(4)), "RENAME @.new @")), created: "[a b] | 4 days",
		change: do(transaction("RPUSH @.new c", "LMOVE @.new @ LEFT LEFT")), changed: "[c a b] | 4 days",
	},
}

func databaseLedgers(t *testing.T, p pair) (ledgers []*ledger) {
	for _, r := range databases {
		ledgers = append(ledgers, newLedger(t, r, append(samplesOf(p.Release), databaseSamples...)))
	}
	return ledgers
}

func TestDefaultCluster(t *testing.T) {
	eachRelease(t, release.SharedDatabases, func(t *testing.T, p pair) {
		p.bothWays(t, func(t *testing.T, first, second build) {
			c := newDefaultCluster(t, p.old, p.old)
			for i, b := range []build{first, second} { // each stop makes the other host the primary
				c.nodes[i].Stop()
				c.nodes[i].start(b)
				c.awaitMesh()
			}
			primary, replica := c.nodes[0], c.nodes[1]
			ledgers := databaseLedgers(t, p)
			for _, n := range []*node{replica, primary} {
				primary.awaitPrimary()
				for _, l := range ledgers {
					l.write(n)
					l.await(c.nodes...)
				}
				transact(t, database0, n, c.nodes)
				expireAndReuse(t, n, c.nodes)
			}
			count(t, database0, c.nodes)
			for _, n := range c.nodes {
				awaitEqual(t, n, database0)
				awaitEqual(t, n, database1)
				n.checkNothingRefused()
			}

			c.awaitMesh()
			primary.Proc.Kill()
			replica.awaitPrimary()
			for _, l := range ledgers {
				l.check(replica)
				l.write(replica)
			}
			primary.start(first)
			c.awaitMesh()
			for _, l := range ledgers {
				l.await(c.nodes...)
			}
		})
	})
}

// expireAndReuse lets keys expire on all hosts, and writes them again. Nothing of the old values may return.
func expireAndReuse(t *testing.T, n *node, all []*node) {
	t.Helper()
	counter := func(on *node) target { return target{on, database0.name, "brief-counter-" + n.Name} }
	hash := func(on *node) target { return target{on, database0.name, "brief-hash-" + n.Name} }
	must(t, counter(n), transaction("INCR @", "PEXPIRE @ 50"))
	must(t, hash(n), transaction("HSET @ old 1", "PEXPIRE @ 50"))
	for _, reader := range all {
		awaitAnswer(t, counter(reader), "0", command("EXISTS"))
		awaitAnswer(t, hash(reader), "0", command("EXISTS"))
	}
	must(t, counter(n), limit(1000*days(1)))
	must(t, hash(n), command("HSET", "new", 1))
	for _, reader := range all {
		awaitAnswer(t, counter(reader), "1 | 1 days", command("GET"), daysLeft)
		awaitAnswer(t, hash(reader), "map[new:1] | no TTL", fields, daysLeft)
	}
}

// The current build loads a release's data files after both hosts stop or crash.
// A release that predates agreed host lists (release.Views) refuses the upgraded files and leaves them intact.
func TestDefaultFiles(t *testing.T) {
	eachRelease(t, release.Invitations, func(t *testing.T, p pair) {
		for name, end := range map[string]func(*node){"stop": (*node).Stop, "crash": func(n *node) { n.Proc.Kill() }} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c := newDefaultCluster(t, p.old, p.old)
				ledgers := databaseLedgers(t, p)
				for round := range 2 {
					c.fillFiles(ledgers)
					for _, n := range c.nodes {
						end(n)
					}
					for _, n := range c.nodes {
						if round == 1 && !p.Has(release.Views) {
							n.checkRefusesFiles(p.old)
						}
					}
					c.startAll(p.current)
					c.awaitMesh()
					c.awaitView()
					for _, n := range c.nodes {
						n.checkFiles(ledgers)
					}
				}
			})
		}
	})
}

func (n *node) checkRefusesFiles(old build) {
	n.T.Helper()
	n.build, n.Program = old, old.path
	n.Launch()
	n.Proc.WaitLine("has version 2, and this release reads version 1", lab.MaxWait)
	if err := n.Proc.Wait(lab.MaxWait); err == nil {
		n.T.Errorf("%s exited with status 0, want a failure", n)
	}
}

// fillFiles writes test data before and after forcing a snapshot, so that both the snapshot and the log contain every kind of value.
func (c *cluster) fillFiles(ledgers []*ledger) {
	writer := c.nodes[1]
	for _, l := range ledgers {
		l.write(writer)
	}
	before := writer.awaitDisk().Snapshots
	must(c.t, target{writer, database0.name, "ballast"}, command("SET", strings.Repeat("b", 4<<20)), command("DEL"))
	lab.Eventually(c.t, lab.MaxWait, func() error {
		if writer.awaitDisk().Snapshots == before {
			return fmt.Errorf("%s has written no snapshot", writer)
		}
		return nil
	})
	for _, l := range ledgers {
		l.write(writer)
		l.await(c.nodes...)
	}
	for _, n := range c.nodes {
		n.awaitDisk()
	}
}

func (n *node) checkFiles(ledgers []*ledger) {
	n.T.Helper()
	for _, l := range ledgers {
		l.check(n)
	}
	for _, pattern := range []string{"state/s.data?*", "state/s.data/*-*"} {
		if aside, _ := filepath.Glob(n.Path(pattern)); len(aside) > 0 {
			n.T.Errorf("%s moved data files to a backup directory: %v", n, aside)
		}
	}
}
