// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
	"lateral/internal/testutil/sqltest"
)

// The SQL witness is refused while a host runs the release, and the release never sees the URL.
func TestSQLWitnessIsRefused(t *testing.T) {
	eachReleaseWithout(t, release.ClusterTakeover, release.SQLWitness, func(t *testing.T, p pair) {
		c := newDefaultCluster(t, p.current, p.old)
		current, old := c.nodes[0], c.nodes[1]
		if _, err := current.run(p.current, "config", "set", "slowlog-log-slower-than", "0"); err != nil {
			t.Fatal(err)
		}
		// No server is needed. A host that tried this URL would fail with its own name, and the first host tries first.
		url := "postgres://app:" + sqltest.Password + "@127.0.0.1:1/shop"
		for _, n := range c.nodes {
			_, err := n.run(p.current, "config", "set", "sql-witness", url)
			if err == nil || n.Replication().SQLWitness != nil {
				t.Fatalf("%s has accepted the witness while %s runs", n, old)
			}
			if n == current && !strings.Contains(err.Error(), old.Name) {
				t.Errorf("the refusal does not name %s: %v", old, err)
			}
		}
		checkHidesSQLPassword(old)
	})
}

// After a rollback, the release keeps the URL of the SQL witness without showing it, and does not take over by timeout.
func TestSQLWitnessRollback(t *testing.T) {
	lab.Heavy(t) // the gate does not install SQL servers
	eachReleaseWithout(t, release.ClusterTakeover, release.SQLWitness, func(t *testing.T, p pair) {
		const takeoverAfter = 4 * time.Second
		// Keep the default LinkTimeout. A long one also lengthens the leases, and so would postpone any takeover.
		c := newCluster(t, layout{hosts: 2, regions: databases, invited: true})
		for _, n := range c.nodes {
			c.add(n, p.current)
			n.AwaitReady()
		}
		c.awaitMesh()
		first, second := c.nodes[0], c.nodes[1]
		url := sqltest.Start(t, sqltest.PostgreSQL, c.network.Lab.AddHost()).URL()
		keys := newLedger(t, database0, samplesOf(p.Release))
		keys.write(first)
		config := func(n *node, args ...string) string {
			t.Helper()
			out, err := n.run(n.build, append([]string{"config"}, args...)...)
			if err != nil {
				t.Fatal(err)
			}
			return strings.TrimSpace(out)
		}
		config(first, "set", "takeover-after", takeoverAfter.String())
		config(first, "set", "slowlog-log-slower-than", "0")
		config(second, "set", "sql-witness", url)
		c.awaitSQLWitness()

		// The primary hands over to the release when it stops, so the release writes the later views.
		c.restart(second, p.old, keys, c.awaitMesh)
		first.AwaitReport("status", 0, "sql-witness-unsupported", second.Name)
		c.restart(first, p.current, keys, c.awaitMesh)
		c.checkOnePrimaryInPartition(3 * takeoverAfter)
		c.restart(first, p.old, keys, c.awaitMesh)
		c.checkOnePrimaryInPartition(3 * takeoverAfter)
		keys.await(c.nodes...)
		for _, n := range c.nodes {
			checkHidesSQLPassword(n)
		}

		for _, n := range c.nodes {
			c.restart(n, p.current, keys, c.awaitMesh)
		}
		c.awaitSQLWitness()
		config(first, "set", "sql-witness", "off")
		if got := config(second, "get", "takeover-after"); got != takeoverAfter.String() {
			t.Errorf("takeover-after without the witness = %s, want %v", got, takeoverAfter)
		}
	})
}

// A SQL witness that the release has set up stays ready through an upgrade and a rollback, and the mixed hosts replace a
// deleted row.
func TestSQLWitnessUpgrade(t *testing.T) {
	lab.Heavy(t) // the gate does not install SQL servers
	eachRelease(t, release.SQLWitness, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 2, regions: databases, invited: true})
		for _, n := range c.nodes {
			c.add(n, p.old)
			n.AwaitReady()
		}
		c.awaitMesh()
		first, second := c.nodes[0], c.nodes[1]
		server := sqltest.Start(t, sqltest.PostgreSQL, c.network.Lab.AddHost())
		keys := newLedger(t, database0, samplesOf(p.Release))
		keys.write(first)
		setWitness := func(n *node) {
			t.Helper()
			if _, err := n.run(p.current, "config", "set", "sql-witness", server.URL()); err != nil {
				t.Fatal(err)
			}
		}
		setWitness(first)
		for _, step := range []struct {
			n     *node
			build build
		}{{first, p.current}, {second, p.current}, {first, p.old}} {
			c.restart(step.n, step.build, keys, c.awaitMesh)
			c.awaitSQLWitness()
			server.SQL("DELETE FROM lateral_witness;")
			server.AwaitSQL("SELECT count(*) FROM lateral_witness;", "1")
			setWitness(step.n)
			c.awaitSQLWitness()
		}
		keys.await(c.nodes...)
	})
}

func (c *cluster) awaitSQLWitness() {
	c.t.Helper()
	for _, n := range c.nodes {
		lab.Eventually(c.t, lab.MaxWait, func() error {
			if w := n.Replication().SQLWitness; w == nil || !w.Ready {
				return fmt.Errorf("the SQL witness of %s is %+v, want it ready", n, w)
			}
			return nil
		})
	}
}

// checkOnePrimaryInPartition partitions two hosts for the given time, in which the replica must not take over.
func (c *cluster) checkOnePrimaryInPartition(duration time.Duration) {
	c.t.Helper()
	replica := c.network.After(c.network.AwaitPrimary())
	c.network.Partition(c.nodes[0].Host, c.nodes[1].Host)
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if replica.Replication().IsPrimary {
			c.t.Fatalf("%s has taken over in a partition of %s and %s", replica.Name, c.nodes[0], c.nodes[1])
		}
	}
	c.network.Heal()
	c.awaitMesh()
}

func checkHidesSQLPassword(n *node) {
	n.T.Helper()
	slowLog, err := n.resp[database0.name].SlowLogGet(n.T.Context(), -1).Result()
	if err != nil {
		n.T.Fatal(err)
	}
	outputs := map[string]string{"log": strings.Join(n.Proc.Lines(), "\n"), "SLOWLOG": fmt.Sprint(slowLog),
		"CONFIG GET": fmt.Sprint(n.resp[database0.name].ConfigGet(n.T.Context(), "*").Val())}
	for _, command := range []string{"config show", "status --json", "stats --json", "doctor --json", "backup -"} {
		outputs[command], err = n.run(n.build, strings.Fields(command)...)
		if outputs[command] == "" {
			n.T.Errorf("lateral %s has printed nothing: %v", command, err)
		}
	}
	for name, text := range outputs {
		// The first word of the password is the same in a URL.
		if strings.Contains(text, strings.Fields(sqltest.Password)[0]) {
			n.T.Errorf("%s of %s contains the SQL password", name, n)
		}
	}
}
