// SPDX-License-Identifier: Apache-2.0

//go:build ci

package cli

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/service/databases"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

// A setUp is what an operator gives a service: its files, flags and variables.
type setUp struct {
	ccf, redisConf string
	flags          []string
	env            map[string]string
}

// Each group of lines, flags or variables is a documented setting that does not weaken database 0 or 2. A
// set-up takes at most one choice from each group. Many of the choices weaken database 1 or another region.
var (
	harmlessLines = [][]string{
		{"lateral.MaxMemory=512M"},
		{"jcs.default.cacheattributes.MaxObjects=20", "jcs.default.cacheattributes.MaxBytes=300"},
		{"jcs.default.cacheattributes.Persist=false", "jcs.default.cacheattributes.Persist=true"},
		{"jcs.default.elementattributes.IsEternal=false\njcs.default.elementattributes.MaxLifeSeconds=2",
			"jcs.default.elementattributes.IsEternal=false\njcs.default.elementattributes.IdleTime=2"},
		{"jcs.default.cacheattributes.UseMemoryShrinker=true\njcs.default.cacheattributes.MaxMemoryIdleTimeSeconds=1\njcs.default.cacheattributes.ShrinkerIntervalSeconds=1"},
		{"jcs.region.Pages.cacheattributes.Mode=local", "jcs.region.Pages.cacheattributes.Mode=invalidate",
			"jcs.region.Pages.cacheattributes.Mode=replicate\njcs.region.Pages.cacheattributes.RespMap=page:*"},
		{"jcs.region.RespDB1.cacheattributes.Mode=local", "jcs.region.RespDB1.cacheattributes.Mode=ordered\njcs.region.RespDB1.cacheattributes.Persist=false"},
		{"jcs.region.Sessions.cacheattributes.Mode=ordered\njcs.region.Sessions.cacheattributes.RespMap=2", "jcs.region.RespDB2.cacheattributes.AckTimeout=1s"},
	}
	harmlessDirectives = [][]string{{"appendonly no\nappendfsync everysec", "appendonly yes", "save 60 1", "appendonly no"}, {"appendfsync-db1 everysec"}}
	harmlessFlags      = [][]string{{"--maxmemory=1gb"}, {"--maxmemory-policy-db1=allkeys-lru"}, {"--databases=4"}}
	harmlessVariables  = [][]string{{"LATERAL_MAXMEMORY=2gb"}, {"LATERAL_HTTP=127.0.0.1:8080"}}
)

func chooseSome(rng *rand.Rand, groups [][]string) (chosen []string) {
	for _, group := range groups {
		if rng.IntN(2) == 0 {
			chosen = append(chosen, group[rng.IntN(len(group))])
		}
	}
	return chosen
}

// generateSetUp returns a set-up, and the number of hosts that use it.
func generateSetUp(t *testing.T, rng *rand.Rand) (s setUp, hosts int) {
	stock, err := os.ReadFile("../../../ccf/stock/groupware/cache.ccf")
	if err != nil {
		t.Fatal(err)
	}
	const mode = "jcs.default.cacheattributes.Mode="
	unshared, shared := []string{"", "jcs.default=", mode + "local"}, []string{string(stock), mode + "ordered", mode + "replicate", mode + "invalidate"}
	base := slices.Concat(unshared, shared)[rng.IntN(len(unshared)+len(shared))]
	s = setUp{ccf: strings.Join(append([]string{base}, chooseSome(rng, harmlessLines)...), "\n"),
		redisConf: strings.Join(chooseSome(rng, harmlessDirectives), "\n"), flags: chooseSome(rng, harmlessFlags), env: map[string]string{}}
	for _, variable := range chooseSome(rng, harmlessVariables) {
		name, value, _ := strings.Cut(variable, "=")
		s.env[name] = value
	}
	services := [][]string{nil, {"--service=groupware", "--resp=127.0.0.1:6380"}, {"--service=web", "--port=6379"}}
	s.flags = append(s.flags, services[rng.IntN(len(services))]...)
	if slices.Contains(unshared, base) || rng.IntN(2) == 0 {
		return s, 1
	}
	s.env["LATERAL_JOIN"] = invitation.New("sim", []string{netip.AddrPortFrom(cluster.Addr(1), invitation.DefaultPort).String()}).Text()
	s.flags = append(s.flags, "-D", fmt.Sprint(invitation.Endpoint, "TcpListenerPort=", invitation.DefaultPort))
	return s, 2
}

// options returns the options of a test cluster whose hosts read the set-up as lateral run does.
func (s setUp) options(t *testing.T, hosts int) cluster.Options {
	dir := t.TempDir()
	for name, text := range map[string]string{"cache.ccf": s.ccf, "redis.conf": s.redisConf} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cluster.Options{Hosts: hosts, Resolve: func() (*ccf.Config, databases.Plan, error) {
		o, err := RunOptions(append([]string{"--config=" + dir, "--dir=" + dir}, s.flags...), s.env)
		if err != nil {
			return nil, databases.Plan{}, err
		}
		plan, err := o.Resolve()
		if err != nil {
			return nil, databases.Plan{}, err
		}
		return plan.Config, plan.Databases, nil
	}}
}

// Whatever else the files, flags and variables say, a database that no setting weakens keeps every acknowledged
// write through a kill or a power failure of all hosts, evicts nothing, and reports just that.
func TestDatabaseIsDurableUnlessWeakened(t *testing.T) {
	const keys = 25
	for seed := range lab.Count[uint64](40, 2000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s, hosts := generateSetUp(t, rand.New(rand.NewPCG(seed, 0)))
			t.Logf("%d hosts, flags %q, variables %q\nredis.conf:\n%s\nend of cache.ccf:\n%s", hosts, s.flags, s.env, s.redisConf, s.ccf[max(len(s.ccf)-800, 0):])
			cluster.Run(t, s.options(t, hosts), func(c *cluster.Cluster) {
				// The checks follow each failure after a pause, in which inherited TTLs would expire.
				failures := []func(){func() { c.PowerFail(cluster.UpTo(hosts)...) }, func() {
					for _, host := range c.Running() {
						c.Kill(host)
					}
				}}
				for round, fail := range failures {
					conn := c.Client(hosts)
					for _, database := range []string{"0", "2"} {
						conn.Run("SELECT " + database)
						for key := range keys {
							conn.Expect(fmt.Sprint("#", round+1), "INCR", fmt.Sprint("counter-of-orders:", key))
						}
					}
					fail()
					c.Boot(cluster.UpTo(hosts)...)
					time.Sleep(5 * time.Second)
					for _, host := range c.Running() {
						expectUnweakened(c, host, keys, round+1)
					}
				}
			})
		})
	}
}

func expectUnweakened(c *cluster.Cluster, host, keys, count int) {
	conn := c.Client(host)
	for _, database := range []string{"0", "2"} {
		conn.Run("SELECT " + database)
		for key := range keys {
			conn.Expect(fmt.Sprint(count), "GET", fmt.Sprint("counter-of-orders:", key))
		}
		conn.Expect("#-1", "TTL", "counter-of-orders:0")
	}
	for name, want := range map[string]string{"appendfsync": "always", "appendonly": "yes", "maxmemory-policy": "noeviction"} {
		conn.Expect("["+name+" "+want+"]", "CONFIG", "GET", name)
	}
	// A limit may be too large for this test to reach.
	for _, r := range c.Nodes[host].Status().Regions {
		if slices.Contains([]string{"RespDB0", "RespDB2", "Sessions"}, r.Region) && (r.Mode != ccf.ModeOrdered || r.MaxObjects != -1) {
			c.T.Errorf("%s on h%d has the mode %s and MaxObjects=%d, want ordered and -1", r.Region, host, r.Mode, r.MaxObjects)
		}
	}
}

// CONFIG GET, INFO and the status report a database that the operator has weakened as it really is.
func TestWeakenedDatabaseIsReported(t *testing.T) {
	const otherOnDisk = "\njcs.region.Other.cacheattributes.Persist=true"
	for name, x := range map[string]struct{ ccf, appendfsync, appendonly, aof string }{
		"local":            {"Mode=local", "everysec", "yes", "1"},
		"mapped to cache":  {"jcs.region.Pages.cacheattributes.Mode=replicate\njcs.region.Pages.cacheattributes.RespMap=0", "everysec", "yes", "1"},
		"in memory":        {"Mode=ordered\nPersist=false" + otherOnDisk, "always", "no", "0"},
		"local, in memory": {"Mode=local\nPersist=false" + otherOnDisk, "everysec", "no", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, setUp{ccf: x.ccf}.options(t, 1), func(c *cluster.Cluster) {
				conn := c.Client(1)
				conn.Expect("[appendfsync "+x.appendfsync+"]", "CONFIG", "GET", "appendfsync")
				conn.Expect("[appendonly "+x.appendonly+"]", "CONFIG", "GET", "appendonly")
				if info := conn.Do("INFO", "persistence"); !strings.Contains(info, "aof_enabled:"+x.aof) {
					t.Errorf("INFO persistence = %s, want aof_enabled:%s", info, x.aof)
				}
				if onDisk := health.ReportOf(new(c.Nodes[1].Status()), nil).Host.OnDisk; onDisk != (x.appendonly == "yes") {
					t.Errorf("the status says on_disk=%t, and CONFIG GET appendonly %s", onDisk, x.appendonly)
				}
			})
		})
	}
}
