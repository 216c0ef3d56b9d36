// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"crypto/tls"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/transfer/respclient"
)

const durable = "jcs.default.cacheattributes.Persist=true\n"

// A move is a site on its way from Redis to two hosts and a witness.
type move struct {
	*site
	source    *redistest.Server
	network   *proxy // between Lateral and the source; nil with Sentinel
	hosts     []*service
	switching *process
}

// beginMove starts the applications at old, and moves them to the hosts in two groups.
func (m *move) beginMove(t *testing.T, old *endpoint, hosts []*endpoint, args ...string) *move {
	m.site = startSite(t, old)
	m.hosts[0].run(append([]string{"import"}, args...)...).expect(0, "import --switch")
	for i, a := range m.applications {
		a.endpoint.Store(hosts[i*len(hosts)/len(m.applications)])
		if (i+1)%(len(m.applications)/2) == 0 {
			m.awaitProgress()
		}
	}
	return m
}

// moveFromServer moves from a server with a password and TLS, which keeps every acknowledged write when it is killed.
func moveFromServer(t *testing.T) *move {
	ca, cert, key, pool := redistest.Certificate(t)
	secured := &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"}
	secure := func(port string) []string {
		return []string{"--tls-port", port, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no"}
	}
	sourcePort, hostPort := strconv.Itoa(lab.Port(t)), strconv.Itoa(lab.Port(t))
	m := &move{hosts: startServices(t, 3, durable, "--witness")}
	m.source = redis7.startSource(t, append(secure(sourcePort), "--requirepass", "old", "--appendonly", "yes", "--appendfsync", "always")...)
	m.source.UseConfigFile()
	m.network = newProxy(t, "127.0.0.1:"+sourcePort)
	m.hosts[0].args = slices.Concat(m.hosts[0].args, []string{"--bind", "127.0.0.1", "--port", "0"}, secure(hostPort))
	m.hosts[0].crash()
	hosts := []*endpoint{{addr: "127.0.0.1:" + hostPort, password: "old", tls: secured}, {addr: m.hosts[1].addr, password: "old"}}
	return m.beginMove(t, &endpoint{addr: m.source.Addr(), password: "old"}, hosts, "rediss://:old@"+m.network.addr, "--ca", ca)
}

// moveFromSentinel moves as docs/reference/leaving-sentinel.md describes.
func moveFromSentinel(t *testing.T) *move {
	m := &move{hosts: startServices(t, 3, durable, "--sentinel-port", "--witness")}
	var sentinels []*redistest.Server
	m.source, _, sentinels = redistest.Sentinel(t, 1, "old", "")
	sentinels[0].CLI("SENTINEL", "SET", "mymaster", "down-after-milliseconds", "60000") // a failover could lose writes
	hosts := []*endpoint{{addr: m.hosts[0].sentinel, password: "old", isSentinel: true}, {addr: m.hosts[1].sentinel, password: "old", isSentinel: true}}
	return m.beginMove(t, &endpoint{addr: sentinels[0].Addr(), password: "old", isSentinel: true}, hosts, "redis://:old@"+sentinels[0].Addr()+"/mymaster")
}

// finish runs the switch until it succeeds, and checks that the applications have lost nothing.
func (m *move) finish(crashed bool) {
	lab.Eventually(m.t, 2*maxWait, func() error {
		again := m.hosts[1].run("import", "--switch", "--yes")
		if <-again.ended; !again.cmd.ProcessState.Success() {
			return fmt.Errorf("the switch has failed:\n%s", again)
		}
		return nil
	})
	m.awaitProgress()
	old := dial(m.t, m.source.Addr())
	old.script("AUTH old")
	expectLocked(m.t, old)
	m.source.Kill()
	m.awaitProgress()
	m.verify(dial(m.t, m.hosts[1].ownSocket()), crashed)
}

func expectLocked(t *testing.T, c *client) {
	t.Helper()
	for _, request := range [][]string{{"SET", "late", "1"}, {"EVAL", "return redis.call('DEL', 'counter')", "0"}} {
		if _, err := c.Do(request...); err == nil || !strings.Contains(err.Error(), "NOREPLICAS") {
			t.Errorf("%q on the source after the switch: got %v, want NOREPLICAS", request, err)
		}
	}
}

func TestApplicationsMoveOneAtATime(t *testing.T) {
	for name, begin := range map[string]func(*testing.T) *move{"server": moveFromServer, "Sentinel": moveFromSentinel} {
		t.Run(name, func(t *testing.T) {
			m := begin(t)
			for _, host := range m.hosts {
				awaitOutput(host, "import --switch", "status")
			}
			m.hosts[1].run("import", "--once", "--merge", m.source.Addr()).expect(2, "not finished")
			m.hosts[1].run("backup", filepath.Join(t.TempDir(), "stale.rdb")).expect(2, "not finished")
			dial(t, m.hosts[1].ownSocket()).until("DBSIZE", "0")
			t.Logf("the clients have waited for %v", m.hosts[0].run("import", "--switch", "--json").result().Paused)
			m.finish(false)
		})
	}
}

// during freezes a process for the duration of wait.
func during(p *process, wait func()) {
	p.freeze()
	defer p.signal(syscall.SIGCONT)
	wait()
}

// outlastPause waits until the command has ended, or for longer than the hosts let a pause last.
func (m *move) outlastPause() {
	select {
	case <-m.switching.ended:
	case <-time.After(7 * time.Second):
	}
}

var switchFaults = map[string]func(*move){
	"command interrupted": func(m *move) { m.switching.signal(syscall.SIGINT) },
	"command killed":      func(m *move) { m.switching.kill() },
	"command frozen":      func(m *move) { during(m.switching, m.outlastPause) },
	"own host killed":     func(m *move) { m.hosts[0].crash() },
	"own host frozen":     func(m *move) { during(m.hosts[0].process, m.outlastPause) },
	"other host killed":   func(m *move) { m.hosts[1].crash() },
	"other host frozen":   func(m *move) { during(m.hosts[1].process, m.outlastPause) },
	"source killed": func(m *move) {
		m.source.Kill()
		m.source.Start()
	},
	"source frozen": func(m *move) {
		m.source.Stop()
		m.outlastPause()
		m.source.Continue()
	},
	"source cut off": func(m *move) {
		m.network.setDown(true)
		m.outlastPause()
		m.network.setDown(false)
	},
	"source and all others killed": func(m *move) {
		m.switching.signal(syscall.SIGKILL)
		for _, host := range m.hosts {
			host.process.signal(syscall.SIGKILL)
		}
		m.source.Kill()
		m.source.Start()
		for _, host := range m.hosts {
			<-host.process.ended
			host.process = host.run(host.args...)
		}
	},
}

// Whatever fails during the switch, the applications continue without an operator, and a second switch loses nothing.
func TestFaultsDuringTheSwitch(t *testing.T) {
	steps := []string{"This locks", "pausing the clients", "locking the source", "applying the last writes"}
	for i, name := range slices.Sorted(maps.Keys(switchFaults)) {
		for seed := range lab.Count(1, 2*len(steps)) {
			// The seeds go through all steps, and then through all steps with Sentinel.
			turn := i + seed
			step, begin := steps[turn%len(steps)], moveFromServer
			if turn/len(steps)%2 == 1 && !strings.HasPrefix(name, "source") {
				begin = moveFromSentinel
			}
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				m := begin(t)
				m.switching = m.hosts[0].run("import", "--switch")
				m.switching.awaitOutput(step)
				// The delay spreads the faults over the rest of the step, which after the last step is the decision.
				time.Sleep(time.Duration(rand.New(rand.NewPCG(uint64(i), uint64(seed))).IntN(20)) * time.Millisecond)
				switchFaults[name](m)
				<-m.switching.ended
				t.Logf("the fault has followed %q:\n%s", step, m.switching)
				m.awaitProgress()
				m.finish(true)
			})
		}
	}
}

func TestMissingHostPreventsTheSwitch(t *testing.T) {
	source, hosts := redis7.startSource(t), startServices(t, 3, durable, "--witness")
	hosts[0].run("import", source.Addr()).expect(0)
	hosts[2].run("import", "--switch").expect(2, "this host is a witness")
	hosts[1].process.kill()
	hosts[0].run("import", "--switch").expect(2, "h1/s is missing")
	dial(t, hosts[0].addr).script("SET k v")
	hosts[1].crash()
	hosts[2].process.kill()
	hosts[0].run("import", "--switch", "--json").expectKeys(1)
}

// The source decides every login during the move, and the switch keeps its decisions.
func TestUsersChangeDuringTheMove(t *testing.T) {
	source, hosts := redis7.startSource(t), startServices(t, 2, "")
	dial(t, source.Addr()).script("SET k v; ACL SETUSER gone on >secret ~* +@all; CONFIG SET requirepass old")
	hosts[0].run("import", "redis://:old@"+source.Addr()).expect(0)
	moved := dial(t, hosts[1].addr)
	moved.script("AUTH old; ACL SETUSER default >new; ACL SETUSER default <old; ACL DELUSER gone; " + shopUser + "; CONFIG SET notify-keyspace-events KEA")
	expectLogins := func(when string) {
		for line, works := range map[string]bool{"AUTH new": true, "AUTH shop secret": true, "AUTH old": false, "AUTH gone secret": false, "GET k": false} {
			if _, err := dial(t, hosts[1].addr).Do(strings.Fields(line)...); (err == nil) != works {
				t.Errorf("%s %s: got the error %v, want success: %v", line, when, err, works)
			}
		}
	}
	expectLogins("during the move")
	for _, command := range []string{"config set requirepass other", "put 0 k other", "clear 0 --yes"} {
		refused := hosts[0].run(strings.Fields(command)...)
		if refused.expect(2, "in charge"); strings.Contains(refused.String(), "loading") || strings.Contains(refused.String(), "retry") {
			t.Errorf("%s suggests that waiting would help:\n%s", command, refused)
		}
	}
	if _, err := dial(t, hosts[0].ownSocket()).Do("SET", "k", "other"); err == nil {
		t.Error("SET on the service's own socket has succeeded during the move")
	}

	// The hosts' own password is outdated, which fails the status but keeps them ready.
	awaitOutput(hosts[0], "import-login-refused", "status", "--json")
	hosts[0].run("ready", "--serving").expect(0)
	hosts[0].run("import", "--switch").expect(2, "WRONGPASS", "current password")
	hosts[0].run("import", "redis://:new@"+source.Addr()).expect(0)
	moved.script("ACL SETUSER default >newer")
	hosts[0].run("import", "--switch").expect(0)
	expectLogins("after the switch")
	after := dial(t, hosts[1].addr)
	after.script("AUTH newer")
	if events := after.do("CONFIG", "GET", "notify-keyspace-events").Items[1].Text; len(events) != len("KEA") {
		t.Errorf("notify-keyspace-events after the switch = %q, want the flags KEA", events)
	}
}

// awaitOutput repeats a command until it prints text.
func awaitOutput(s *service, text string, args ...string) {
	s.t.Helper()
	lab.Eventually(s.t, maxWait, func() error {
		p := s.run(args...)
		if <-p.ended; !strings.Contains(p.String(), text) {
			return fmt.Errorf("%q has not printed %q:\n%s", args, text, p)
		}
		return nil
	})
}

func TestMoveThatWouldChangeLoginsIsRefused(t *testing.T) {
	source, node := redis7.startSource(t), startService(t, "")
	old, own := dial(t, source.Addr()), dial(t, node.ownSocket())
	own.script("CONFIG SET requirepass own")
	node.run("import", source.Addr(), "--settings", "--yes").expect(2, "needs no password in the source")
	old.script("CONFIG SET requirepass old")
	node.run("import", "redis://:old@"+source.Addr()).expect(2, "--settings")
	own.script(shopUser)
	node.run("import", "redis://:old@"+source.Addr(), "--settings", "--yes").expect(2, "shop is missing in the source")
	dial(t, node.addr).script("AUTH own")
}

func TestMoveDoesNotContinueWithAnOpenServer(t *testing.T) {
	protected, open, node := redis7.startSource(t), redis7.startSource(t), startService(t, "")
	dial(t, protected.Addr()).script("CONFIG SET requirepass old")
	node.run("import", "redis://:old@"+protected.Addr()).expect(0)
	node.run("import", open.Addr(), "--yes").expect(2, "needs no password")
	if _, err := dial(t, node.addr).Do("GET", "k"); !respclient.Is(err, "NOAUTH") {
		t.Errorf("GET without a login: got %v, want NOAUTH", err)
	}
}

func TestSourceThatCannotBeLockedIsRefused(t *testing.T) {
	node := startService(t, "")
	managed, scripted := redis7.startSource(t), servers[0].startSource(t)
	dial(t, managed.Addr()).script("ACL SETUSER default -config|set")
	dial(t, scripted.Addr()).script("EVAL return 0")
	for _, source := range []*redistest.Server{managed, scripted} {
		node.run("import", source.Addr()).expect(2, "cannot be locked", "--once")
		node.run("import", source.Addr(), "--merge").expect(2, "cannot be locked", "--once")
	}
}

// The lock also stops a transaction that is already queued, and it survives a restart of the source.
func TestLockHolds(t *testing.T) {
	for _, s := range servers[1:] {
		t.Run(s.name, func(t *testing.T) {
			source, node := s.startSource(t), startService(t, "")
			source.UseConfigFile()
			old := dial(t, source.Addr())
			old.script("CONFIG SET min-replicas-max-lag 0; CLIENT SETNAME forgotten; MULTI; SET queued 1")
			node.run("import", source.Addr()).expect(0)
			dial(t, node.addr).script("PING")
			node.run("import", "--switch").expect(0, "has 1 direct connection now", "from 127.0.0.1, name forgotten", "min-replicas-max-lag 0")
			if _, err := old.Do("EXEC"); !respclient.Is(err, "EXECABORT") {
				t.Errorf("EXEC after the switch: got %v, want EXECABORT", err)
			}
			source.Kill()
			source.Start()
			expectLocked(t, dial(t, source.Addr()))
			node.run("import", "--switch").expect(0, "already switched", "to unlock")
			node.run("import", source.Addr(), "--flush", "--yes").expect(2, "locked by an earlier import")
		})
	}
}

func TestBriefDirectClientIsReported(t *testing.T) {
	source, node := redis7.startSource(t), startService(t, "")
	node.run("import", source.Addr()).expect(0)
	own := dial(t, node.ownSocket())
	awaitWatch := func(field string) {
		lab.Eventually(t, maxWait, func() error {
			if reply := own.do("LATERAL.IMPORT", "GATE", `{"step":"list"}`).Text; !strings.Contains(reply, field) {
				return fmt.Errorf("the hosts report %s, want %s", reply, field)
			}
			return nil
		})
	}
	awaitWatch("quiet")
	source.CLI("INCR", "quota")
	awaitWatch("seen_direct")
	node.run("import", "--switch").expect(0, "last accepted a direct connection")
}

func TestHostsFollowASentinelsFailover(t *testing.T) {
	master, replica, sentinels := redistest.Sentinel(t, 1, "old", "")
	node := startService(t, durable)
	node.run("import", "redis://"+sentinels[0].Addr()+"/other").expect(2, "mymaster")
	node.run("import", "redis://:old@"+sentinels[0].Addr()).expect(0)
	master.Pipe("SET before 1", "WAIT 1 0")
	master.Kill()
	awaitOutput(node, replica.Addr()+" is in charge", "status")
	node.run("import", "redis://:old@"+sentinels[0].Addr()+"/mymaster").expect(0)
	node.crash()
	dial(t, node.addr).script("AUTH old; SET after 1")
	if got := replica.CLI("GET", "after"); got != "1" {
		t.Errorf("GET after on the new master = %q, want 1", got)
	}
	// The old master cannot be locked while it is down.
	awaitOutput(node, master.Addr()+" does not answer", "import", "--switch")
	node.run("import", "--switch", "--yes").expect(0)
	if locked := node.run("import", "--switch", "--json").result().Locked; len(locked) != 1 {
		t.Errorf("a repeated switch reports the locks %v, want only that of %s", locked, replica.Addr())
	}
	dial(t, node.ownSocket()).until("EXISTS before after", "2")
}

func TestReplicaThatIsPromotedAfterTheSwitchIsLocked(t *testing.T) {
	_, replica, sentinels := redistest.Sentinel(t, 1, "", "")
	node := startService(t, "")
	node.run("import", sentinels[0].Addr()).expect(0)
	node.run("import", "--switch").expect(0)
	promoted := dial(t, replica.Addr())
	promoted.script("REPLICAOF NO ONE")
	expectLocked(t, promoted)
}

func TestFailoverWithoutSentinelIsReported(t *testing.T) {
	f, next := follow(t, redis7, ""), redis7.startSource(t)
	host, port, _ := net.SplitHostPort(next.Addr())
	f.source.do("REPLICAOF", host, port)
	f.expect(2, "stays in charge")
	awaitOutput(f.node, "has become a replica", "ready", "--serving")
	f.node.run("import", next.Addr(), "--yes").expect(0)
	dial(t, f.node.addr).script("SET after 1")
	dial(t, next.Addr()).until("GET after", "1")
}

func TestCancelEndsAMove(t *testing.T) {
	f := follow(t, redis7, "")
	f.node.run("import", "--cancel").expect(1, "--yes")
	f.node.run("import", "--cancel", "--yes").expect(0)
	f.source.script("SET first 2")
	f.expect(2)
	if got := dial(t, f.node.addr).do("GET", "first").Text; got != "1" {
		t.Errorf("GET first after --cancel = %q, want Lateral's own value 1", got)
	}
}

func TestRefusedImportPassesNoClientThrough(t *testing.T) {
	source := redis7.startSource(t)
	node := startService(t, "jcs.region.Small=\njcs.region.Small.cacheattributes.MaxObjects=3\njcs.region.Small.cacheattributes.RespMap=0\n")
	dial(t, source.Addr()).script("MSET a 1 b 2 c 3 d 4")
	node.run("import", source.Addr()).expect(2, "MaxObjects")
	dial(t, node.addr).until("DBSIZE", "0")
}

// TestPauseUnderLoad logs how long the clients wait at the switch.
func TestPauseUnderLoad(t *testing.T) {
	keys := lab.Count(20_000, 1_000_000)
	m := &move{hosts: startServices(t, 3, durable, "--witness"), source: redis7.startSource(t)}
	dial(t, m.source.Addr()).script("DEBUG POPULATE " + strconv.Itoa(keys) + " key 100; CONFIG SET requirepass old")
	hosts := []*endpoint{{addr: m.hosts[0].addr, password: "old"}, {addr: m.hosts[1].addr, password: "old"}}
	m.beginMove(t, &endpoint{addr: m.source.Addr(), password: "old"}, hosts, "redis://:old@"+m.source.Addr())
	result := m.hosts[0].run("import", "--switch", "--json").result()
	t.Logf("with %d keys and %d writes during the copy, the clients have waited for %v", result.Keys, result.Commands, result.Paused)
	m.finish(false)
}
