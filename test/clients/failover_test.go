// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const (
	failoverPassword = "correct-horse"

	viaSentinel = "26379"
	viaCluster  = "6379"
	viaHAProxy  = "6380"
)

// A failoverClient is a client library in one mode.
//
// Its program takes the arguments MODE KEY PASSWORD ADDRESS..., and prints "ready". For each input
// line "#N VALUE", it adds VALUE to the set KEY and reads it back with SISMEMBER. It answers "#N ok",
// "#N lost" or an error. Before it adds the value "reconnect", it replaces its client with a new one.
type failoverClient struct {
	name    string
	port    string
	program func(t *testing.T) *exec.Cmd
	mode    string
	// returns is true if a running client moves back to its own host. The guide lists these clients.
	returns bool
}

var failoverClients = []failoverClient{
	{"redis-py", viaSentinel, redisPyProgram, "sentinel", false},
	{"go-redis", viaSentinel, goRedisProgram, "sentinel", true},
	{"ioredis", viaSentinel, nodeProgram, "ioredis-sentinel", true},
	{"node-redis", viaSentinel, nodeProgram, "node-redis-sentinel", true},
	{"Jedis", viaSentinel, javaProgram, "jedis-sentinel", true},
	{"Lettuce", viaSentinel, javaProgram, "lettuce-sentinel", false},
	{"Lettuce MasterReplica", viaSentinel, javaProgram, "lettuce-masterreplica", true},
	{"Redisson", viaSentinel, javaProgram, "redisson-sentinel", true},
	{"Predis", viaSentinel, phpProgram, "predis-sentinel", false},
	{"Sidekiq", viaSentinel, sidekiqProgram, "sentinel", false},

	{"phpredis Cluster", viaCluster, phpProgram, "phpredis-cluster", false},
	{"ioredis Cluster", viaCluster, nodeProgram, "ioredis-cluster", false},
	{"Lettuce Cluster", viaCluster, javaProgram, "lettuce-cluster", true},
	{"go-redis Cluster", viaCluster, goRedisProgram, "cluster", true},
	{"redis-py Cluster", viaCluster, redisPyProgram, "cluster", false},

	{"redis-py HAProxy", viaHAProxy, redisPyProgram, "plain", false},
}

// TestClientFailover runs all clients on one host, and kills that host's Lateral, first as a replica
// and then as the primary. The clients must be served by another host, lose no acknowledged write,
// and use their own host before and afterwards.
//
// The length of the interruptions is only logged, because the clients share the machine with the
// hosts. TestClientsFailOverAndReturn in internal/redis/resp bounds Lateral's part in virtual time.
func TestClientFailover(t *testing.T) {
	lab.Long(t)
	for _, hosts := range []int{2, 3} {
		t.Run(fmt.Sprint(hosts), func(t *testing.T) {
			c := startFailoverCluster(t, hosts)
			local := c.After(c.AwaitPrimary())
			startHAProxy(c, local)
			var apps []*failoverApp
			for _, client := range failoverClients {
				apps = append(apps, startFailoverApp(c, local, client))
			}
			for _, a := range apps {
				a.awaitServed("first")
				if err := a.checkReadsAreLocal(); err != nil {
					t.Error(err)
				}
			}

			killAndRestart(c, local, apps)
			local.Lateral("failover", local.Name)
			killAndRestart(c, local, apps)

			for _, a := range apps {
				reply := login(local).Do(append([]string{"SMISMEMBER", a.name}, a.acknowledged...)...)
				if lost := len(a.acknowledged) - strings.Count(reply, "#1"); lost > 0 {
					t.Errorf("%s: %d of %d acknowledged writes are lost", a.name, lost, len(a.acknowledged))
				}
			}
		})
	}
}

// startFailoverCluster starts hosts with the settings of the guide.
func startFailoverCluster(t *testing.T, hosts int) *process.Cluster {
	c := process.Start(t, process.Options{Program: binary, Hosts: hosts, Env: strings.Fields(snippetOf(t, "guide/failover.md", "flags"))})
	// Without a password no host is of use to the clients of another host, and status must say so.
	c.Hosts[0].AwaitOutput("status", 1, "because it has no password")
	c.Hosts[0].Type("echo " + failoverPassword + " | lateral config set requirepass -")
	c.Hosts[0].AwaitHealthy()
	return c
}

func login(h *process.Host) *respconn.Conn {
	conn := h.Client()
	conn.Expect("OK", "AUTH", failoverPassword)
	return conn
}

// startHAProxy runs the shipped configuration, with the addresses of the cluster.
func startHAProxy(c *process.Cluster, local *process.Host) {
	t := c.T.(*testing.T)
	shipped, err := os.ReadFile("../../contrib/haproxy/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	config := regexp.MustCompile(`(?m)^ +server web\d .*\n`).ReplaceAllString(string(shipped), "")
	for _, h := range c.Hosts {
		config += fmt.Sprintf("    server %s %s:6379 backup\n", h.Name, h.Addr)
	}
	local.Write("haproxy.cfg", config)
	// -dW makes warnings fatal, and -db keeps HAProxy in the foreground.
	cmd := exec.Command(tool(t, "haproxy", "apt-get install haproxy"), "-dW", "-db", "-n", "100", "-f", local.Path("haproxy.cfg"))
	cmd.Env = append(os.Environ(), "REDIS_PASSWORD="+failoverPassword)
	if _, err := local.StartCmd(cmd); err != nil {
		t.Fatal(err)
	}
}

// killAndRestart kills the clients' own host while they write, and starts it again once all of them
// have failed over.
func killAndRestart(c *process.Cluster, local *process.Host, apps []*failoverApp) {
	role := "replica"
	if c.AwaitPrimary() == local {
		role = "primary"
	}
	ctx, stop := context.WithCancel(c.T.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	for _, a := range apps {
		writing.Go(func() { a.keepWriting(ctx) })
	}
	awaitWrites(apps)
	local.Kill()
	awaitWrites(apps)
	stop()
	writing.Wait()
	for _, a := range apps {
		c.T.Logf("%s killed: %s waited %.1f s", role, a.name, a.longestWait.Seconds())
	}

	local.Boot()
	c.AwaitPrimary()
	for _, a := range apps {
		if a.returns {
			eventually(a.t, a.checkReadsAreLocal)
		}
		eventually(a.t, func() error {
			a.awaitServed("reconnect")
			return a.checkReadsAreLocal()
		})
	}
}

// awaitWrites waits until each application has had several more writes acknowledged.
func awaitWrites(apps []*failoverApp) {
	var goals []int64
	for _, a := range apps {
		goals = append(goals, a.served.Load()+5)
	}
	for i, a := range apps {
		eventually(a.t, func() error {
			if a.served.Load() < goals[i] {
				return fmt.Errorf("%s is not served", a.name)
			}
			return nil
		})
	}
}

// A failoverApp is the running program of a failoverClient.
type failoverApp struct {
	failoverClient
	*driver
	local *process.Host

	acknowledged []string
	served       atomic.Int64  // the length of acknowledged
	longestWait  time.Duration // between two acknowledged writes, during the last keepWriting
}

func startFailoverApp(c *process.Cluster, local *process.Host, client failoverClient) *failoverApp {
	t := c.T.(*testing.T)
	cmd := client.program(t)
	cmd.Args = append(cmd.Args, client.mode, client.name, failoverPassword)
	if client.port == viaHAProxy {
		cmd.Args = append(cmd.Args, "127.0.0.1:"+viaHAProxy)
	} else {
		// List the local host first, so that a client loses the first address that it tries.
		for _, h := range slices.Concat([]*process.Host{local}, c.Others(local)) {
			cmd.Args = append(cmd.Args, h.Addr.String()+":"+client.port)
		}
	}
	return &failoverApp{failoverClient: client, driver: (&site{t: t}).drive(local.Host, cmd), local: local}
}

// write adds a value and reads it back. An empty value stands for a new one.
func (a *failoverApp) write(value string) error {
	if value == "" {
		value = strconv.Itoa(a.n)
	}
	switch answer := a.ask(value); answer {
	case "ok":
		a.acknowledged = append(a.acknowledged, value)
		a.served.Add(1)
		return nil
	case "lost":
		a.t.Errorf("%s does not read its own write", a.name)
		fallthrough
	default:
		return fmt.Errorf("%s: %s", a.name, answer)
	}
}

func (a *failoverApp) awaitServed(value string) {
	eventually(a.t, func() error { return a.write(value) })
}

func (a *failoverApp) keepWriting(ctx context.Context) {
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	a.longestWait = 0
	for last := time.Now(); ctx.Err() == nil; <-pace.C {
		if a.write("") == nil {
			a.longestWait, last = max(a.longestWait, time.Since(last)), time.Now()
		}
	}
}

var readCalls = regexp.MustCompile(`cmdstat_sismember:calls=(\d+)`)

// checkReadsAreLocal returns an error unless the client's own host answers all of a series of reads.
// No other client may be reading.
func (a *failoverApp) checkReadsAreLocal() error {
	conn := login(a.local)
	defer conn.Close()
	localReads := func() (n int) {
		if match := readCalls.FindStringSubmatch(conn.Do("INFO", "commandstats")); match != nil {
			n, _ = strconv.Atoi(match[1])
		}
		return n
	}
	const reads = 10
	before := localReads()
	for range reads {
		if err := a.write(""); err != nil {
			return err
		}
	}
	if local := localReads() - before; local < reads {
		return fmt.Errorf("%s sent %d of %d reads to its own host", a.name, local, reads)
	}
	return nil
}

var (
	failoverJars = profile{name: "failover"}
	redisPy      once
)

func redisPyProgram(t *testing.T) *exec.Cmd {
	python, requirements := tool(t, "python3", "apt-get install python3-pip"), source(t, "python/requirements.txt")
	dir := filepath.Join(filepath.Dir(binary), "python")
	redisPy.do(t, func() error {
		if out, err := exec.Command(python, "-m", "pip", "install", "--quiet", "--no-compile", "--target", dir, "-r", requirements).CombinedOutput(); err != nil {
			return fmt.Errorf("pip install: %w\n%s", err, out)
		}
		return nil
	})
	return exec.Command("env", "PYTHONPATH="+dir, python, source(t, "python/failover.py"))
}

func goRedisProgram(t *testing.T) *exec.Cmd {
	return exec.Command(filepath.Join(needGo(t), "failover"))
}

func nodeProgram(t *testing.T) *exec.Cmd {
	return exec.Command("node", filepath.Join(needNode(t), "failover.js"))
}

func javaProgram(t *testing.T) *exec.Cmd {
	failoverJars.need(t)
	return failoverJars.command("Failover")
}

func phpProgram(t *testing.T) *exec.Cmd {
	needPHP(t)
	return exec.Command("php", source(t, "php/failover.php"))
}

func sidekiqProgram(t *testing.T) *exec.Cmd {
	// Only Debian's interpreter finds Debian's libraries.
	return exec.Command(tool(t, "/usr/bin/ruby", "apt-get install ruby-sidekiq"), source(t, "ruby/failover.rb"))
}
