// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/transfer/respclient"
)

// expectEverywhere checks the data on all nodes, and in a Redis or Valkey server that has loaded a backup of the last node.
func expectEverywhere(t *testing.T, s server, nodes []*service, want map[string]string) {
	t.Helper()
	if len(want) < 100 {
		t.Fatalf("the source has only %d keys", len(want))
	}
	for _, node := range nodes {
		expectEqual(t, node.addr, contents(dial(t, node.addr), s), want)
	}
	file := filepath.Join(t.TempDir(), "out.rdb")
	nodes[len(nodes)-1].run("backup", file, "--for", s.backupFor, "--json").expectKeys(len(want))
	expectEqual(t, "the backup", contents(s.load(t, file), s), want)
}

func TestFileGoesInAndOutUnchanged(t *testing.T) {
	for _, s := range servers {
		t.Run(s.name, func(t *testing.T) {
			source := s.startSource(t, "--list-compress-depth", "1")
			c := dial(t, source.Addr())
			newWriter(1, s).fill(c, 400)
			settle(c)
			c.do("SAVE")
			node := startService(t, mixed)
			node.run("import", filepath.Join(source.Dir, "dump.rdb")).expect(0)
			expectEverywhere(t, s, []*service{node}, contents(c, s))
		})
	}
}

func TestBusyServerIsFollowed(t *testing.T) {
	for i, s := range servers {
		t.Run(s.name, func(t *testing.T) {
			f := prepareImport(t, s.startSource(t, "--repl-diskless-sync", []string{"yes", "no"}[i%2]), startServices(t, 2, mixed)...)
			c, w := dial(t, f.server.Addr()), newWriter(uint64(2+i), s)
			w.fill(c, 150)
			// Redis 6 must have no scripts when the import begins, and when it locks the server.
			f.source.script("SCRIPT FLUSH")
			// A merge sends its writes in another way.
			if i >= 3 {
				f.start("--merge")
			} else {
				f.start()
			}
			for rounds := 0; i > 0 && f.network.goal.Load() == 0 && rounds < 200; rounds++ {
				w.fill(c, 1)
				c.Do("WAIT", "2", "20") // slow the writer down, so that it outlasts the load of the snapshot
			}
			f.awaitFollowing()
			w.fill(c, 50)
			settle(c)
			f.source.script("SCRIPT FLUSH")
			if f.finish().result().Commands == 0 {
				t.Error("the import applied 0 commands after the snapshot, want some")
			}
			expectEverywhere(t, s, f.nodes, contents(c, s))
		})
	}
}

// A followed is a running lateral import that keeps following its source until finish is called. The target's client
// sees Lateral's own keys, also while other clients are passed through.
type followed struct {
	nodes          []*service
	node           *service // runs the import
	server         *redistest.Server
	source, target *client
	network        *proxy
	*process
}

// follow begins a move, and starts its switch.
func follow(t *testing.T, s server, config string, args ...string) *followed {
	return prepareImport(t, s.startSource(t, args...), startService(t, config)).start().awaitFollowing()
}

func prepareImport(t *testing.T, source *redistest.Server, nodes ...*service) *followed {
	f := &followed{server: source, nodes: nodes, node: nodes[len(nodes)-1]}
	f.source, f.target = dial(t, f.server.Addr()), dial(t, f.node.ownSocket())
	f.network = newProxy(t, f.server.Addr())
	f.source.script("SET first 1")
	return f
}

// start begins a move and starts its switch. With flags, it starts a single command that has them.
func (f *followed) start(flags ...string) *followed {
	command := append([]string{"import", "redis://" + f.network.addr + "/0"}, flags...)
	if len(flags) == 0 {
		f.node.run(command...).expect(0)
		command = []string{"import", "--switch"}
	}
	f.network.lead.Store(4 << 20)
	f.process = f.node.run(append(command, "--json")...)
	return f
}

// awaitFollowing waits until the import has loaded the snapshot.
func (f *followed) awaitFollowing() *followed {
	f.t.Helper()
	lab.Eventually(f.t, maxWait, func() error {
		if f.network.goal.Load() == 0 {
			return fmt.Errorf("the import does not follow the source:\n%s", f.process)
		}
		return nil
	})
	return f
}

// finish lets the import catch up. It fills the replication stream with messages, which change no key.
func (f *followed) finish() *followed {
	offset, _ := strconv.ParseInt(f.source.do("INFO", "replication").Field("master_repl_offset"), 10, 64)
	for padding := strings.Repeat("x", 64<<10); offset < f.network.goal.Load(); offset += int64(len(padding)) {
		f.source.do("PUBLISH", "padding", padding)
	}
	return f
}

// The import applies the renewal of a session only after the session has expired in Lateral.
func TestSessionThatIsRenewedLateStays(t *testing.T) {
	f := follow(t, redis8, "")
	f.source.script("MULTI; SET session anna PX 4000; HSET h a 1 b 2; HPEXPIRE h 4000 FIELDS 1 a; EXEC")
	f.target.until("HGET h b", "2")
	f.freeze()
	f.source.script("EXPIRE session 1000; HPERSIST h FIELDS 1 a")
	f.target.until("EXISTS session", "0")
	f.target.until("HEXISTS h a", "0")
	f.signal(syscall.SIGCONT)
	f.finish().expect(0)
	f.target.until("GET session", "anna")
	f.target.until("HGET h a", "1")
}

func TestFlushesAreFollowed(t *testing.T) {
	f := follow(t, redis7, mixed)
	f.source.script("SET x:lock 1; SELECT 1; SET one 1; SELECT 2; SET two 2; SELECT 1; MULTI; FLUSHDB; SET after 1; EXEC")
	f.target.script("SELECT 1")
	f.target.until("GET after", "1")
	f.target.until("EXISTS one", "0")
	f.target.until("GET x:lock", "1")
	f.source.script("SELECT 0; FLUSHDB")
	f.target.until("EXISTS x:lock", "0")
	f.target.script("SELECT 2")
	f.target.until("GET two", "2")
	f.source.script("FLUSHALL")
	f.target.until("DBSIZE", "0")
	f.source.script("SWAPDB 0 1")
	f.expect(2, "SWAPDB", "stays in charge")
}

func TestCommandsThatTheServiceLacks(t *testing.T) {
	f := follow(t, redis8, "")
	f.source.script("XADD t 1-1 a b; XADD t 2-1 a b; XDELEX t IDS 1 1-1; XCFGSET t IDMP-MAXSIZE 5; XADD t KEEPREF MAXLEN 9 3-1 a b; XADD t 4-1 a b; RENAME t u")
	f.target.until("XLEN u", "3")
	f.source.script("VADD vectors VALUES 1 1 a")
	f.expect(2, "XCFGSET", `"vectors"`, "vectorset")
}

// The keys of an interrupted switch may be the only copy, so an empty source replaces them only with consent.
func TestRestartedSourceClearsNothing(t *testing.T) {
	f := follow(t, redis7, durable)
	f.server.Kill()
	f.server.Start()
	f.expect(2, f.network.addr, "stays in charge")
	f.node.run("import", "--switch").expect(1, "may have lost its data", "--yes")
	f.target.until("GET first", "1")
	f.node.run("import", "--switch", "--yes").expect(0, "are in the restore point")
	f.target.until("DBSIZE", "0")
}

func TestEvictionEndsTheImport(t *testing.T) {
	f := follow(t, redis7, "jcs.region.Small=\njcs.region.Small.cacheattributes.MaxObjects=3\njcs.region.Small.cacheattributes.RespMap=0\n")
	f.source.script("MSET a 1 b 2 c 3 d 4")
	f.expect(2, "Small", "MaxObjects")
}

func TestPasswordAndTLS(t *testing.T) {
	ca, cert, key, _ := redistest.Certificate(t)
	port := strconv.Itoa(lab.Port(t))
	source := redis7.startSource(t, "--tls-port", port, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", ca)
	dial(t, source.Addr()).script("SET k v; ACL SETUSER mover on >secret ~* +@all")
	password := writeFile(t, filepath.Join(t.TempDir(), "password"), "secret\n")
	node := startService(t, "", "--resp-password-file", password)
	url := "rediss://mover@127.0.0.1:" + port
	node.run("import", url, "--password-file", password).expect(2, "certificate")
	node.run("get", "0", "k").expect(1)
	node.run("import", url, "--ca", ca, "--cert", cert, "--key", key).expect(2, "WRONGPASS", "--password-file")
	node.run("import", url, "--ca", ca, "--cert", cert, "--key", key, "--password-file", password).expect(2, "would decide every login")
	dial(t, source.Addr()).script("CONFIG SET requirepass secret")
	node.run("import", url, "--ca", ca, "--cert", cert, "--key", key, "--password-file", password).expect(2, "--settings")
	node.run("import", url, "--ca", ca, "--cert", cert, "--key", key, "--password-file", password, "--settings", "--yes").expect(0)
	node.run("import", "--switch", "--json").expectKeys(1)
}

func TestReaderCannotTakeASnapshot(t *testing.T) {
	dir := t.TempDir()
	node := startService(t, "", "--resp-password-file", writeFile(t, filepath.Join(dir, "all"), "writing-secret\n"),
		"--resp-read-password-file", writeFile(t, filepath.Join(dir, "read"), "reading-secret\n"))
	c := dial(t, node.addr)
	c.script("AUTH reader reading-secret; DUMP k; LASTSAVE")
	host, port, _ := net.SplitHostPort(node.addr)
	for _, line := range []string{"SAVE", "BGSAVE", "SYNC", "LATERAL.BACKUP {}", "RESTORE k 0 x", "MIGRATE " + host + " " + port + " k 0 1 COPY"} {
		if _, err := c.Do(strings.Fields(line)...); !respclient.Is(err, "NOPERM") {
			t.Errorf("%s: got %v, want NOPERM", line, err)
		}
	}
}

// A replica cannot be locked, so it can only be copied.
func TestReplicaAsTheSource(t *testing.T) {
	primary := redis7.startSource(t)
	replica := redis7.startSource(t, "--replicaof", strings.Replace(primary.Addr(), ":", " ", 1))
	replica.Until("it is linked", func() bool { return strings.Contains(replica.CLI("INFO"), "master_link_status:up") })
	c := dial(t, primary.Addr())
	c.script("SELECT 3; SET before 1; WAIT 1 0")
	node := startService(t, "")
	node.run("import", "redis://"+replica.Addr()).expect(2, "is a replica", primary.Addr())
	node.run("import", "redis://"+replica.Addr(), "--merge").expect(2, "is a replica", primary.Addr())
	node.run("import", "redis://"+replica.Addr(), "--once").expect(0)
	own := dial(t, node.addr)
	own.script("SELECT 3")
	own.until("EXISTS before", "1")
}

// Import and backup must preserve a data set that is much larger than memory and the disk's write queue.
func TestRegionWithADisk(t *testing.T) {
	const disk = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache"
	source := redis7.startSource(t)
	dial(t, source.Addr()).script("DEBUG POPULATE 30000")
	node := startService(t, "jcs.region.Large=DC\njcs.region.Large.cacheattributes.MaxObjects=100\njcs.region.Large.cacheattributes.RespMap=0\n"+
		"jcs.auxiliary.DC="+disk+"Factory\njcs.auxiliary.DC.attributes="+disk+"Attributes\n"+
		"jcs.auxiliary.DC.attributes.MaxKeySize=100000\njcs.auxiliary.DC.attributes.DiskPath="+t.TempDir()+"\n")
	node.run("import", "redis://"+source.Addr(), "--once", "--json").expectKeys(30_000)
	file := filepath.Join(t.TempDir(), "out.rdb")
	node.run("backup", file).expect(0)
	if got, want := redis7.load(t, file).do("DEBUG", "DIGEST").Text, source.CLI("DEBUG", "DIGEST"); got != want {
		t.Errorf("digest %s, want %s", got, want)
	}
}

// TestManyKeys logs how long an import and a backup take, and the longest that a write waits during the backup.
func TestManyKeys(t *testing.T) {
	keys := lab.Count(20_000, 1_000_000)
	source := redis7.startSource(t)
	dial(t, source.Addr()).script("DEBUG POPULATE " + strconv.Itoa(keys) + " key 100; SAVE")
	node := startService(t, "")
	began := time.Now()
	node.run("import", filepath.Join(source.Dir, "dump.rdb"), "--json").expectKeys(keys)
	t.Logf("import of %d keys: %v", keys, time.Since(began))

	c, longest := dial(t, node.addr), time.Duration(0)
	began = time.Now()
	backup := node.run("backup", filepath.Join(t.TempDir(), "out.rdb"), "--json")
	for running := true; running; {
		sent := time.Now()
		c.do("SET", "key:0", "v")
		longest = max(longest, time.Since(sent))
		select {
		case <-backup.ended:
			running = false
		case <-time.After(time.Millisecond):
		}
	}
	backup.expectKeys(keys)
	t.Logf("backup: %v; longest write: %v", time.Since(began), longest)
}

func TestServerThatAllowsNoReplica(t *testing.T) {
	source := redis7.startSource(t, "--rename-command", "PSYNC", "", "--rename-command", "SYNC", "")
	c := dial(t, source.Addr())
	newWriter(9, redis7).fill(c, 100)
	settle(c)
	node := startService(t, "")
	node.run("import", "redis://"+source.Addr()).expect(2, "--once")
	expectEqual(t, "after the refusal", contents(dial(t, node.addr), redis7), nil)
	node.run("import", "redis://"+source.Addr(), "--once").expect(0)
	expectEqual(t, "the service", contents(dial(t, node.addr), redis7), contents(c, redis7))
}

func TestMigrateInAndOut(t *testing.T) {
	for _, s := range servers {
		t.Run(s.name, func(t *testing.T) {
			source := s.startSource(t, "--sanitize-dump-payload", "yes")
			c := dial(t, source.Addr())
			newWriter(10, s).fill(c, 100)
			settle(c)
			want := contents(c, s)
			node := startServices(t, 2, mixed)[1]
			own := dial(t, node.addr)
			migrate := func(from *client, to string) {
				host, port, _ := net.SplitHostPort(to)
				for _, database := range databases {
					from.do("SELECT", strconv.Itoa(database))
					keys := from.do("KEYS", "[^x]*").Texts()
					if database == 0 {
						keys = from.do("KEYS", "*").Texts()
					}
					from.do(append([]string{"MIGRATE", host, port, "", strconv.Itoa(database), "60000", "KEYS"}, keys...)...)
				}
				expectEqual(t, "after MIGRATE", contents(from, s), nil)
			}
			migrate(c, node.addr)
			expectEqual(t, "the service", contents(own, s), want)
			migrate(own, source.Addr())
			expectEqual(t, "the server", contents(c, s), want)
		})
	}
}

// The RDB file from SAVE loads in Redis 7 and later and in Valkey, and redis-cli --rdb works. REPLICAOF is refused without erasing the replica's data.
func TestToolsOfRedis(t *testing.T) {
	node := startService(t, mixed)
	own := dial(t, node.addr)
	newWriter(11, redis7).fill(own, 100)
	settle(own)
	want := contents(own, redis7)
	own.script("SAVE")
	saved := filepath.Join(own.do("CONFIG", "GET", "dir").Items[1].Text, own.do("CONFIG", "GET", "dbfilename").Items[1].Text)
	host, port, _ := net.SplitHostPort(node.addr)
	for _, s := range servers[1:] {
		t.Run(s.name, func(t *testing.T) {
			expectEqual(t, "SAVE", contents(s.load(t, saved), redis7), want)
		})
	}
	t.Run("redis-cli", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "cli.rdb")
		replica := redis7.startSource(t)
		if out, err := exec.Command("redis-cli", "-h", host, "-p", port, "--rdb", file).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		expectEqual(t, "--rdb", contents(redis7.load(t, file), redis7), want)

		c := dial(t, replica.Addr())
		c.script("SET own 1; REPLICAOF " + host + " " + port)
		replica.Until("it is refused", func() bool {
			log, _ := os.ReadFile(filepath.Join(replica.Dir, "log"))
			return strings.Contains(string(log), "MASTER aborted replication with an error: ERR")
		})
		c.until("GET own", "1")
	})
}
