// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/app/web"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// releasedACL is the ACL for the backing Redis server, as documented by releases without release.TierPositions.
const releasedACL = "on >secret ~lateral:* -@all +@hash +get +del +pttl +pexpire +pexpireat +scan +ping +hello +auth +select +role " +
	"+cluster|slots +cluster|nodes +cluster|shards +client|tracking +client|setname"

// positionsACL is the ACL for the backing Redis server, as documented by releases with release.TierPositions.
const positionsACL = "on >secret ~lateral:* -@all +hello +select +ping +info +scan +hset +hkeys +hgetall +hstrlen +persist +hdel +del +asking " +
	"+cluster|slots +cluster|nodes"

// newTierPair starts two hosts of a release with MaxObjects=keys and a Redis tier. The function tier
// runs redis-cli against that server.
func newTierPair(t *testing.T, p pair, keys int) (c *cluster, tier func(words string) string) {
	c = newCluster(t, layout{hosts: 2, regions: databases, invited: true, backed: true})
	first := c.nodes[0]
	first.Start("redis-server", "--protected-mode", "no", "--port", "7000", "--save", "", "--dir", first.Dir).WaitLine("Ready to accept", lab.MaxWait)
	tier = func(words string) string { return first.Run("redis-cli", strings.Fields("-p 7000 "+words)...) }
	acl := releasedACL
	if p.Has(release.TierPositions) {
		acl = positionsACL
	}
	tier("ACL SETUSER lateral " + acl)
	first.Write("password", "secret\n")
	const attribute = "\njcs.auxiliary.VC.attributes."
	for _, n := range c.nodes {
		n.layout.timeouts = patient + fmt.Sprint(attribute, "FailoverServers=", first.Addr, ":7000", attribute, "UserName=lateral", attribute, "GetTimeoutMillis=60000",
			attribute, "PasswordFile=", first.Path("password"), "\njcs.default.cacheattributes.MaxObjects=", keys, "\n")
		c.add(n, p.old)
		n.AwaitReady()
	}
	c.awaitView()
	return c, tier
}

func TestTierFiles(t *testing.T) {
	eachRelease(t, release.Views, func(t *testing.T, p pair) {
		for survivor := range 2 {
			t.Run(fmt.Sprint(survivor), func(t *testing.T) { completeFromFiles(t, p, survivor) })
		}
	})
}

func completeFromFiles(t *testing.T, p pair, survivor int) {
	t.Parallel()
	keys := 8
	if !p.Has(release.ClusterTier) { // such a release persists only the keys in memory
		keys = 1000
	}
	c, tier := newTierPair(t, p, keys)
	primary, n := c.nodes[0], c.nodes[survivor]
	at := func(key string) target { return target{n, database0.name, key} }
	const crowdOut = " for i = 1, 30 do redis.call('SET', 'filler' .. i, i) end return 1"
	must(t, at("list"), script("redis.call('RPUSH', 'list', 'a') redis.call('MSET', 'gone', 1, 'timed', 1)"+crowdOut))
	l := newLedger(t, database0, samplesOf(p.Release))
	l.write(primary)

	tier("CONFIG SET min-replicas-to-write 1") // make the backing server refuse all writes
	var writing sync.WaitGroup
	writing.Go(func() { // blocks until the crash
		script("redis.call('RPUSH', 'list', 'b') redis.call('DEL', 'gone') redis.call('EXPIRE', 'timed', 9000) redis.call('SET', 'new', 'v')" + crowdOut)(primary.probe())
	})
	awaitAnswer(t, target{primary, database0.name, "new"}, "v", command("GET"))
	n.awaitDisk()
	n.Proc.Kill()
	c.nodes[1-survivor].Proc.Kill()
	writing.Wait()

	n.start(p.current)
	n.replace(p.current) // the pending writes must survive a second restart
	n.awaitOutput("", "takeover", "--force")
	n.AwaitReady()
	check := func() {
		awaitAnswer(t, at("list"), "2", command("LLEN"))
		awaitAnswer(t, at("gone"), "0", command("EXISTS"))
		awaitAnswer(t, at("timed"), "0", command("EXPIRE", 1, "NX"))
		awaitAnswer(t, at("new"), "v", command("GET"))
	}
	check()
	tier("CONFIG SET min-replicas-to-write 0")
	n.awaitOutput("", "backup", n.Path("dump.rdb")) // a backup waits until the backing server has all writes
	must(t, at("list"), script(crowdOut))
	check()
	l.check(n)
	if stored := tier("HVALS lateral:" + database0.name + ":new"); strings.TrimSpace(stored) != "v" {
		t.Errorf("the tier has %q, want v", stored)
	}
}

// Upgraded hosts keep working with the backing server's old ACL user, and their status lists the rules that this user lacks.
func TestTierUpgrade(t *testing.T) {
	eachRelease(t, release.SharedDatabases, func(t *testing.T, p pair) {
		c, tier := newTierPair(t, p, 8)
		first := c.nodes[0]
		if !p.Has(release.TierPositions) { // the old ACL forbids INFO, so the hosts cannot detect the server's replicas or maxmemory
			upgradeWithTier(c, p)
			first.awaitMissingRules("+info", "+persist")
			return
		}
		tier("CONFIG SET maxmemory 1gb repl-diskless-sync-delay 0")
		first.Start("redis-server", "--port", "7001", "--save", "", "--dir", first.Dir, "--replicaof", "127.0.0.1", "7000").WaitLine("Finished with success", lab.MaxWait)
		upgradeWithTier(c, p)
		first.awaitMissingRules("+eval", "+wait")

		tier("ACL SETUSER lateral +eval +wait")
		first.AwaitStatus("no warning about the tier", func(st web.ClusterStatus) bool {
			return st.Healthy && !slices.ContainsFunc(st.Warnings, func(p health.Problem) bool { return strings.Contains(p.Code, "tier") })
		})
	})
}

// awaitMissingRules waits until the status is healthy and warns that the backing server's user lacks the given ACL rules.
func (n *node) awaitMissingRules(rules ...string) {
	n.T.Helper()
	n.AwaitStatus(fmt.Sprint("the warning tier-acl for ", rules), func(st web.ClusterStatus) bool {
		return st.Healthy && slices.ContainsFunc(st.Warnings, func(p health.Problem) bool {
			return p.Code == "tier-acl" && strings.Contains(p.Text, strings.Join(rules, " "))
		})
	})
}

// upgradeWithTier upgrades and rolls back the hosts one at a time, so that each build is the primary at some point.
// After each restart, it writes and checks keys on both hosts.
func upgradeWithTier(c *cluster, p pair) {
	l := newLedger(c.t, database0, samplesOf(p.Release))
	l.write(c.nodes[1])
	for _, turn := range []struct {
		host int
		to   build
	}{{1, p.current}, {0, p.old}, {1, p.old}, {1, p.current}, {0, p.current}} {
		c.nodes[turn.host].replace(turn.to)
		c.awaitView()
		for _, n := range c.nodes {
			l.write(n)
		}
		l.check(c.nodes[0])
		l.check(c.nodes[1])
	}
}
