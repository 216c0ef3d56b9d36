// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package tier

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

var tierFailovers = flag.Int("rounds", 20, "reboots and partitions in the tests of Valkey's old master")

const valkeyPort, valkeySentinelPort = "6379", "26379"

// A valkeyMachine runs a Valkey server, and possibly a Sentinel, in its own network namespace.
type valkeyMachine struct {
	*lab.Host
	t        *testing.T
	commands [][]string
	running  []*lab.Proc
}

func addValkeyMachine(t *testing.T, c *process.Cluster, config string) *valkeyMachine {
	m := &valkeyMachine{Host: c.Lab.AddHost(), t: t}
	m.install("save \"\"\nrepl-diskless-sync-delay 0\n" + config)
	return m
}

// install adds a process with its own configuration file, which Valkey rewrites after each failover.
func (m *valkeyMachine) install(config string, flags ...string) {
	dir := m.t.TempDir()
	file := filepath.Join(dir, "valkey.conf")
	if err := os.WriteFile(file, []byte("protected-mode no\ndir "+dir+"\n"+config), 0o600); err != nil {
		m.t.Fatal(err)
	}
	m.commands = append(m.commands, append([]string{file}, flags...))
}

func (m *valkeyMachine) boot() {
	for _, args := range m.commands {
		m.running = append(m.running, m.Start(redistest.Valkey9.Program(m.t), args...))
	}
	m.await(valkeyPort, "PING", "PONG")
}

func (m *valkeyMachine) crash() {
	for _, p := range m.running {
		p.Kill()
	}
	m.running = nil
}

// ask returns the output of redis-cli, which is an error message if the process does not answer.
func (m *valkeyMachine) ask(port, request string) string {
	var output []byte
	m.Do(func() {
		output, _ = exec.Command("redis-cli", append([]string{"-p", port}, strings.Fields(request)...)...).CombinedOutput()
	})
	return string(output)
}

func (m *valkeyMachine) await(port, request, want string) {
	m.t.Helper()
	lab.Eventually(m.t, 3*time.Minute, func() error {
		if got := m.ask(port, request); !strings.Contains(got, want) {
			time.Sleep(200 * time.Millisecond) // each poll starts a process
			return fmt.Errorf("%s on %s = %q, want it to contain %q", request, m.Addr, got, want)
		}
		return nil
	})
}

func (m *valkeyMachine) isMaster() bool {
	return strings.HasPrefix(m.ask(valkeyPort, "ROLE"), "master")
}

// A valkeyDeployment is a set of machines, of which the first two are a master and its replica.
type valkeyDeployment struct {
	machines []*valkeyMachine
	// awaitAgreement returns when the machines know the roles, and could fail over again.
	awaitAgreement func(master *valkeyMachine)
}

func startSmallHosts(t *testing.T) *process.Cluster {
	redistest.Valkey9.Program(t)
	t.Parallel()
	return process.Start(t, process.Options{Flags: []string{"--maxmemory", "32mb"}})
}

// A backing Valkey master that reboots or is partitioned, together with one of three Sentinels, causes no stale read, lost write or false alarm.
func TestOldMasterUnderSentinel(t *testing.T) {
	c := startSmallHosts(t)
	first := addValkeyMachine(t, c, "")
	// The third machine is needed only for its Sentinel.
	machines := []*valkeyMachine{first, addValkeyMachine(t, c, fmt.Sprintln("replicaof", first.Addr, valkeyPort)), addValkeyMachine(t, c, "")}
	var sentinels []string
	for _, m := range machines {
		m.install(fmt.Sprintln("sentinel monitor tier", first.Addr, valkeyPort, 2)+
			"sentinel down-after-milliseconds tier 5000\nsentinel failover-timeout tier 10000\n", "--sentinel")
		m.boot()
		sentinels = append(sentinels, m.Addr.String()+":"+valkeySentinelPort)
	}
	v := valkeyDeployment{machines, func(master *valkeyMachine) {
		for _, m := range machines {
			m.await(valkeySentinelPort, "SENTINEL CKQUORUM tier", "OK 3 usable")
			m.await(valkeySentinelPort, "SENTINEL REPLICAS tier", "master-link-status\nok\nmaster-host\n"+master.Addr.String()+"\n")
		}
	}}
	v.failOverRepeatedly(t, c, "--sentinel", "tier", strings.Join(sentinels, ","))
}

// A master of a backing Valkey Cluster that reboots or is partitioned causes no stale read, lost write or false alarm,
// even if it is Lateral's only configured seed node.
func TestOldMasterOfACluster(t *testing.T) {
	c := startSmallHosts(t)
	var machines []*valkeyMachine
	for i, slots := range []string{"0 9999", "", "10000 12999", "13000 16383"} {
		m := addValkeyMachine(t, c, "cluster-enabled yes\ncluster-node-timeout 6000\ncluster-allow-reads-when-down yes\n")
		machines = append(machines, m)
		m.boot()
		m.await(valkeyPort, fmt.Sprint("CLUSTER SET-CONFIG-EPOCH ", i+1), "OK")
		if slots != "" {
			m.await(valkeyPort, "CLUSTER ADDSLOTSRANGE "+slots, "OK")
		}
		if i > 0 {
			m.await(valkeyPort, fmt.Sprintln("CLUSTER MEET", machines[0].Addr, valkeyPort), "OK")
		}
	}
	id := func(m *valkeyMachine) string { return strings.TrimSpace(m.ask(valkeyPort, "CLUSTER MYID")) }
	machines[1].await(valkeyPort, "CLUSTER REPLICATE "+id(machines[0]), "OK")
	v := valkeyDeployment{machines, func(master *valkeyMachine) {
		for _, m := range machines {
			m.await(valkeyPort, "CLUSTER NODES", "slave "+id(master))
			m.await(valkeyPort, "CLUSTER INFO", "cluster_state:ok")
		}
	}}
	v.failOverRepeatedly(t, c, machines[0].Addr.String()+":"+valkeyPort)
}

// If the backing Valkey is rebuilt empty with a lower Sentinel epoch, lateral status reports it, and lateral tier accept makes the cluster use it.
func TestRebuiltDeployment(t *testing.T) {
	c := startSmallHosts(t)
	lost, rebuilt := addValkeyMachine(t, c, ""), addValkeyMachine(t, c, "")
	rebuilt.install(fmt.Sprintln("sentinel monitor tier", lost.Addr, valkeyPort, 1)+"sentinel config-epoch tier 7\n", "--sentinel")
	lost.boot()
	rebuilt.boot()
	rebuilt.await(valkeySentinelPort, "PING", "PONG")
	replica := c.After(c.AwaitPrimary())
	replica.Lateral("tier", "on", "--sentinel", "tier", rebuilt.Addr.String()+":"+valkeySentinelPort)
	(&versionedKeys{t: t, conn: replica.Client()}).rewriteAll()
	if output, status := replica.Try("tier", "accept", "--yes"); status == 0 {
		t.Errorf("tier accept with a healthy tier succeeds, want a refusal: %s", output)
	}

	lost.crash()
	rebuilt.await(valkeySentinelPort, "SENTINEL REMOVE tier", "OK")
	rebuilt.await(valkeySentinelPort, fmt.Sprintln("SENTINEL MONITOR tier", rebuilt.Addr, valkeyPort, 1), "OK")
	replica.AwaitOutput("status", 1, "lateral tier accept")
	output, _ := replica.Try("status")
	t.Log(output)
	replica.Lateral("tier", "accept", "--yes")
	lab.Eventually(t, lab.MaxWait, func() error {
		if replica.Replication().TierLoss == "" {
			return errors.New("the keys of the lost server are not reported as lost")
		}
		return nil
	})
	replica.Client().Until("OK", "SET", "after", "v")
	rebuilt.await(valkeyPort, "KEYS *after", "lateral:RespDB0:after")
	replica.Lateral("acknowledge")
	replica.AwaitHealthy()
}

// failOverRepeatedly enables Valkey as the backing tier, and then reboots or partitions its master in each round.
// A partition separates the master only from the other Valkey machines, so Lateral can still reach it.
func (v valkeyDeployment) failOverRepeatedly(t *testing.T, c *process.Cluster, tierArgs ...string) {
	master, replica := v.machines[0], v.machines[1]
	settle := func() {
		replica.await(valkeyPort, "INFO replication", "master_link_status:up")
		v.awaitAgreement(master)
	}
	isolate := func(old *valkeyMachine) {
		for _, m := range v.machines {
			if m != old {
				c.Lab.Partition(old.Host, m.Host)
			}
		}
	}
	settle()
	c.Hosts[1].Lateral(append([]string{"tier", "on"}, tierArgs...)...)
	keys := &versionedKeys{t: t, conn: c.After(c.AwaitPrimary()).Client()}
	keys.rewriteAll()

	for round := range *tierFailovers {
		fault := []string{"reboot into a partition", "partition", "reboot", "partition", "reboot into a partition"}[round%5]
		t.Logf("round %d: %s of %s", round, fault, master.Addr)
		master.await(valkeyPort, "SAVE", "OK")
		if fault == "partition" {
			isolate(master)
		} else {
			master.crash()
		}
		lab.Eventually(t, 3*time.Minute, func() error {
			keys.rewriteNext()
			if !replica.isMaster() {
				return fmt.Errorf("%s has not been promoted", replica.Addr)
			}
			return nil
		})
		keys.rewriteAll()
		if fault == "reboot into a partition" {
			isolate(master)
		}
		if fault != "partition" {
			master.boot()
		}
		// Every key on the old master is now stale. In some rounds, restart Lateral so that it has to discover the master again.
		if round%3 == 1 {
			for _, h := range c.Hosts {
				h.Kill()
			}
			for _, h := range c.Hosts {
				h.Launch()
				h.AwaitStarted()
			}
		}
		keys.conn.Close()
		keys.conn = c.After(c.AwaitPrimary()).Client()
		// Keep reading while Lateral looks up the master several times, and beyond the two seconds for which a restarted Cluster node refuses commands.
		for end := time.Now().Add(4 * time.Second); time.Now().Before(end); {
			keys.checkNext()
		}
		expectNoTierAlarm(t, c)

		c.Lab.Heal()
		master, replica = replica, master
		settle()
		keys.rewriteAll()
		expectNoTierAlarm(t, c)
	}
	for range keys.versions {
		keys.checkNext()
	}
	t.Logf("%d reads and writes were right; %d were refused during a failover and repeated", keys.answered, keys.refused)
}

// expectNoTierAlarm fails if the status reports a problem with the backing tier. It allows a missing replica, which is expected while the old master is down.
func expectNoTierAlarm(t *testing.T, c *process.Cluster) {
	t.Helper()
	status, err := c.Hosts[0].HTTP.Cluster(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range status.Problems {
		if strings.Contains(p.Code, "tier") && p.Code != "tier-replica" {
			t.Fatalf("status reports %+v, want no problem of the tier", p)
		}
	}
}

// versionedKeys reads and rewrites keys round-robin. Together they exceed a host's memory, and each value ends with its version number.
type versionedKeys struct {
	t                 *testing.T
	conn              *respconn.Conn
	versions          [200]int
	next              int
	answered, refused int
}

const versionOffset = 150_000

// do retries a command while it fails with an error about the backing tier. Such a command has had no effect.
func (k *versionedKeys) do(request ...string) (reply string) {
	lab.Eventually(k.t, 3*time.Minute, func() error {
		reply = k.conn.Do(request...)
		if strings.Contains(reply, "remote tier") {
			k.refused++
			return fmt.Errorf("%s = %s", request, reply)
		}
		return nil
	})
	k.answered++
	return reply
}

func (k *versionedKeys) checkNext() (index int) {
	index, k.next = k.next, (k.next+1)%len(k.versions)
	if k.versions[index] == 0 {
		return index
	}
	if got := k.do("GETRANGE", fmt.Sprint("k", index), strconv.Itoa(versionOffset), "-1"); got != strconv.Itoa(k.versions[index]) {
		k.t.Fatalf("the version of k%d = %q, want %d", index, got, k.versions[index])
	}
	return index
}

func (k *versionedKeys) rewriteNext() {
	index := k.checkNext()
	k.versions[index]++
	if got := k.do("SETRANGE", fmt.Sprint("k", index), strconv.Itoa(versionOffset), strconv.Itoa(k.versions[index])); !strings.HasPrefix(got, "#") {
		k.t.Fatalf("SETRANGE k%d = %q, want a length", index, got)
	}
}

func (k *versionedKeys) rewriteAll() {
	for range k.versions {
		k.rewriteNext()
	}
}
