// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/transfer/respclient"
)

// caughtUp is the line that the manual tells operators to wait for.
const caughtUp = "caught up:"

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
			source := s.startSource(t, "--repl-diskless-sync", []string{"yes", "no"}[i%2])
			c, w := dial(t, source.Addr()), newWriter(uint64(2+i), s)
			w.fill(c, 150)
			nodes := startServices(t, 2, mixed)
			network := newProxy(t, source.Addr())

			ctx, stopWriting := context.WithCancel(t.Context())
			var writing errgroup.Group
			writing.Go(func() error {
				for ctx.Err() == nil {
					c.Do("WAIT", "1", "20") // slow the writer down to the import's pace
					if isFarAhead(c) {
						continue
					}
					if err := w.write(c.Conn); err != nil {
						return err
					}
				}
				return nil
			})
			// An import with --merge sends its writes in another way.
			importing := nodes[i%2].run("import", network.addr, "--json", "--merge="+strconv.FormatBool(i >= 3))
			importing.await(caughtUp, 1)
			watcher := dial(t, source.Addr())
			for range 3 {
				awaitWrites(watcher, 12)
				network.setDown(false)
			}
			awaitWrites(watcher, 12)
			stopWriting()
			if err := writing.Wait(); err != nil {
				t.Fatal(err)
			}
			settle(c)
			if importing.interrupt().result().Commands == 0 {
				t.Error("the import applied 0 commands after the snapshot, want some")
			}
			if full := watcher.do("INFO", "stats").Field("sync_full"); full != "1" {
				t.Errorf("the source's sync_full = %s, want 1", full)
			}
			expectEverywhere(t, s, nodes, contents(c, s))
		})
	}
}

var replicaOffset = regexp.MustCompile(`state=online,offset=(\d+)`)

// isFarAhead reports whether the source's replica lags by more than 64 KiB. The writer then pauses, or the import might never catch up.
func isFarAhead(c *client) bool {
	const lead = 64 << 10
	info, _ := c.Do("INFO", "replication") // a connection error also fails the next write
	replica := replicaOffset.FindStringSubmatch(info.Text)
	if replica == nil {
		return false
	}
	applied, _ := strconv.Atoi(replica[1])
	written, _ := strconv.Atoi(info.Field("master_repl_offset"))
	return written-applied > lead
}

// awaitWrites waits until the background writer has completed the given number of further rounds in database 0.
func awaitWrites(c *client, rounds int64) {
	goal := c.do("GET", "in").Int() + rounds
	lab.Eventually(c.t, maxWait, func() error {
		if n := c.do("GET", "in").Int(); n < goal {
			return fmt.Errorf("round %d of %d", n, goal)
		}
		return nil
	})
}

// A followed is a running lateral import, with clients of its source and target. The target's client sees
// Lateral's own keys, also while other clients are passed through.
type followed struct {
	node           *service
	server         *redistest.Server
	source, target *client
	network        *proxy
	*process
}

func follow(t *testing.T, s server, config string, args ...string) *followed {
	f := prepareImport(t, s.startSource(t, args...), config).start()
	f.await(caughtUp, 1)
	return f
}

func prepareImport(t *testing.T, source *redistest.Server, config string) *followed {
	f := &followed{server: source, node: startService(t, config)}
	f.source, f.target = dial(t, f.server.Addr()), dial(t, f.node.ownSocket())
	f.network = newProxy(t, f.server.Addr())
	f.source.script("SET first 1")
	return f
}

func (f *followed) start(flags ...string) *followed {
	f.process = f.node.run(append([]string{"import", "redis://" + f.network.addr + "/0", "--json"}, flags...)...)
	return f
}

func TestSessionThatIsRenewedDuringAnOutageStays(t *testing.T) {
	f := follow(t, redis8, "")
	f.source.script("MULTI; SET session anna PX 4000; HSET h a 1 b 2; HPEXPIRE h 4000 FIELDS 1 a; EXEC")
	f.target.until("HGET h b", "2")
	f.network.setDown(true)
	f.source.script("EXPIRE session 1000; HPERSIST h FIELDS 1 a")
	f.target.until("EXISTS session", "0")
	f.target.until("HEXISTS h a", "0")
	f.network.awaitRetry(t)
	f.network.setDown(false)
	f.await(caughtUp, 2)
	f.interrupt().expect(0)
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
	f.expect(2, "SWAPDB", "resume")
}

func TestCommandsThatTheServiceLacks(t *testing.T) {
	f := follow(t, redis8, "")
	f.source.script("XADD t 1-1 a b; XADD t 2-1 a b; XDELEX t IDS 1 1-1; XCFGSET t IDMP-MAXSIZE 5; XADD t KEEPREF MAXLEN 9 3-1 a b; XADD t 4-1 a b; RENAME t u")
	f.target.until("XLEN u", "3")
	f.source.script("VADD vectors VALUES 1 1 a")
	f.expect(2, "XCFGSET", `"vectors"`, "vectorset")
}

func TestOverrunBacklogIsCopiedAgain(t *testing.T) {
	f := follow(t, redis7, "", "--repl-backlog-size", "16384")
	f.network.setDown(true)
	f.network.awaitRetry(t)
	f.overrunBacklog()
	f.source.script("DEL first")
	f.network.setDown(false)
	f.await("copied again", 1)
	f.target.until("EXISTS first", "0")
	f.interrupt().expectKeys(10)
	f.expect(0, "repl-backlog-size")
	f.target.until("DBSIZE", "10")
}

func TestRestartedSourceClearsNothing(t *testing.T) {
	f := follow(t, redis7, "")
	f.server.Kill()
	f.server.Start()
	f.expect(2, f.network.addr, "stays in charge")
	f.target.until("GET first", "1")
}

func TestStopWithoutTheSourceSaysSo(t *testing.T) {
	f := follow(t, redis7, "")
	f.network.setDown(true)
	f.interrupt().expect(2, f.network.addr, "stays in charge")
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
	importing := node.run("import", url, "--ca", ca, "--cert", cert, "--key", key, "--password-file", password, "--json")
	importing.await(caughtUp, 1)
	importing.interrupt().expectKeys(1)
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

// An import from a replica applies writes to the right database, although a replica sends no SELECT after its snapshot.
func TestReplicaAsTheSource(t *testing.T) {
	primary := redis7.startSource(t)
	replica := redis7.startSource(t, "--replicaof", strings.Replace(primary.Addr(), ":", " ", 1))
	replica.Until("it is linked", func() bool { return strings.Contains(replica.CLI("INFO"), "master_link_status:up") })
	c := dial(t, primary.Addr())
	c.script("SELECT 3; SET before 1; WAIT 1 0")
	node := startService(t, "")
	node.run("import", "redis://"+replica.Addr()).expect(2, "is a replica", primary.Addr())
	importing := node.run("import", "redis://"+replica.Addr(), "--merge")
	importing.await(caughtUp, 1)
	c.script("SET after 1; WAIT 1 0")
	importing.interrupt().expect(0)
	own := dial(t, node.addr)
	own.script("SELECT 3")
	own.until("EXISTS before after", "2")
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
