// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/service/databases"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// restartInEachRole runs a test twice: with the primary as the host to restart, and with a replica.
func restartInEachRole(t *testing.T, o cluster.Options, test func(c *cluster.Cluster, host, other int)) {
	t.Run("primary", func(t *testing.T) { cluster.Run(t, o, func(c *cluster.Cluster) { test(c, 1, 2) }) })
	t.Run("follower", func(t *testing.T) { cluster.Run(t, o, func(c *cluster.Cluster) { test(c, 2, 1) }) })
}

func restartWithClients(c *cluster.Cluster, host int) {
	c.T.Helper()
	c.StopForRestart(host)
	c.Boot(host)
}

func sendRaw(conn *respconn.Conn, text string) {
	conn.T.Helper()
	if _, err := io.WriteString(conn, text); err != nil {
		conn.T.Fatal(err)
	}
}

// letRequestsArrive sleeps in virtual time until the server has read the requests that were sent.
func letRequestsArrive() { time.Sleep(100 * time.Millisecond) }

func TestRestartKeepsSessions(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		named, multi, failed, watcher, muted, skips, partial, monitor := c.Client(1), c.Client(1), c.Client(1), c.Client(1), c.Client(1), c.Client(1), c.Client(1), c.Client(1)
		named.Run("ACL SETUSER app on >secret ~* +@all", "AUTH app secret", "HELLO 3", "SELECT 3", "SET k three", "CLIENT SETNAME web", "CLIENT SETINFO lib-name go")
		id, sum := named.Do("CLIENT", "ID"), named.Do("SCRIPT", "LOAD", "return 7")
		multi.Run("MULTI", "INCR n")
		failed.Try("MULTI", "INCR n", "NOSUCH")
		watcher.Run("WATCH w", "MULTI", "INCR n")
		sendRaw(muted, "CLIENT REPLY OFF\r\n")
		sendRaw(skips, "CLIENT REPLY SKIP\r\n")
		sendRaw(partial, "*2\r\n$4\r\nECHO\r\n$5\r\nhe")
		letRequestsArrive()
		monitor.Run("MONITOR")
		restartWithClients(c, 1)
		restartWithClients(c, 1)

		named.Expect("three", "GET", "k")
		if line := monitor.Receive(); !strings.Contains(line, `"GET" "k"`) {
			t.Errorf("MONITOR output = %s, want GET k", line)
		}
		named.Expect(id, "CLIENT", "ID")
		named.Expect("#7", "EVALSHA", sum, "0")
		for _, field := range []string{" name=web ", " user=app ", " resp=3", " lib-name=go"} {
			if info := named.Do("CLIENT", "INFO"); !strings.Contains(info, field) {
				t.Errorf("CLIENT INFO = %s, want %q in it", info, field)
			}
		}
		if lines := c.Client(1).Do("CLIENT", "LIST"); strings.Count(lines, "id=") != 9 {
			t.Errorf("want 9 clients with distinct IDs in CLIENT LIST:\n%s", lines)
		}
		watcher.Expect("nil", "EXEC")
		failed.Expect("-EXECABORT Transaction discarded because of previous errors.", "EXEC")
		multi.Run("INCR n")
		multi.Expect("[#1 #2]", "EXEC")
		sendRaw(muted, "ECHO unheard\r\n")
		muted.Expect("OK", "CLIENT", "REPLY", "ON")
		sendRaw(skips, "ECHO unheard\r\n")
		skips.Expect("PONG", "PING")
		sendRaw(partial, "llo\r\n")
		clustertest.ExpectReplies(partial, "hello")
	})
}

//ci:race
func TestRestartKeepsBlockedReads(t *testing.T) {
	renames := acl.Renames{}
	if err := resp.Catalog().Rename(renames, "DECR", "down"); err != nil {
		t.Fatal(err)
	}
	restartInEachRole(t, withLogins(resp.Logins{Renames: renames}), func(c *cluster.Cluster, host, other int) {
		early, late, timed, reader, producer := c.Client(host), c.Client(host), c.Client(host), c.Client(host), c.Client(other)
		producer.Run("XADD s 1-1 f old")
		sendRaw(early, "INCR n\r\nBRPOP early 0\r\nINCR n\r\ndown n\r\nDECR n\r\n")
		clustertest.ExpectReplies(early, "#1")
		late.Send("BLMOVE", "late", "taken", "LEFT", "LEFT", "0")
		reader.Send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
		timed.Send("BRPOP", "none", "30")
		began := time.Now()
		time.Sleep(10 * time.Second)
		sendRaw(early, "ECHO behind\r\n")
		letRequestsArrive()

		c.StopForRestart(host)
		producer.Run("RPUSH early a b", "XADD s 2-1 f new")
		c.Boot(host)
		clustertest.ExpectReplies(early, "[early b]", "#2", "#1")
		if got := early.Receive(); !strings.HasPrefix(got, "-ERR unknown command") {
			c.T.Errorf("DECR after it was renamed = %s, want an unknown command error", got)
		}
		clustertest.ExpectReplies(early, "behind")
		clustertest.ExpectReplies(reader, "[[s [[2-1 [f new]]]]]")
		producer.Run("RPUSH late c")
		clustertest.ExpectReplies(late, "c")
		producer.Expect("[a]", "LRANGE", "early", "0", "-1")
		clustertest.ExpectReplies(timed, "nil")
		if took := time.Since(began).Round(time.Second); took != 30*time.Second {
			c.T.Errorf("BRPOP timed out after %v, want 30s", took)
		}
		began = time.Now()
		timed.Expect("nil", "BRPOP", "none", "5")
		if took := time.Since(began).Round(time.Second); took != 5*time.Second {
			c.T.Errorf("the next BRPOP timed out after %v, want 5s", took)
		}
	})
}

// Blocked clients survive a graceful restart of their host. This includes an XREAD that the host forwarded to the
// primary while it was still loading its data.
func TestRestartKeepsRelayedReads(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		one, worker, reader := c.Client(1), c.Client(2), c.Client(2)
		one.Run("XADD s 1 f old")
		worker.Send("BRPOP", "jobs", "0")
		letRequestsArrive()
		c.StopForRestart(2)
		one.Run("RPUSH jobs a")
		startSlowly(c, 2)
		clustertest.ExpectReplies(worker, "[jobs a]")
		reader.Send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
		letRequestsArrive()
		expectRelays(c, 2)
		c.AwaitReady(2)
		c.StopForRestart(2)
		one.Run("XADD s 2 f new")
		c.Boot(2)
		clustertest.ExpectReplies(reader, "[[s [[2-0 [f new]]]]]")
		reader.Expect("PONG", "PING")
	})
}

func TestRestartKeepsRequestsThatWait(t *testing.T) {
	t.Run("paused", func(t *testing.T) {
		cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
			conn := c.Client(1)
			conn.Run("CLIENT PAUSE 5000 WRITE", "MULTI", "INCR n")
			sendRaw(conn, "EXEC\r\nINCR n\r\n")
			letRequestsArrive()
			restartWithClients(c, 1)
			clustertest.ExpectReplies(conn, "[#1]", "#2")
		})
	})
	t.Run("loading", func(t *testing.T) {
		cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
			c.Stop(3)
			c.Isolate(3)
			c.Start(3)
			conn := c.Client(3)
			conn.Run("MULTI", "INCR n")
			sendRaw(conn, "EXEC\r\nINCR n\r\n")
			letRequestsArrive()
			c.StopForRestart(3)
			c.Heal()
			c.Boot(3)
			clustertest.ExpectReplies(conn, "[#1]", "#2")
		})
	})
}

func TestRestartLetsWaitFinish(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		short, endless := c.Client(1), c.Client(1)
		short.Send("WAIT", "5", "600")
		endless.Send("WAIT", "5", "0")
		began := time.Now()
		letRequestsArrive()
		var waited time.Duration
		var reading sync.WaitGroup
		reading.Go(func() {
			short.TryReceive()
			waited = time.Since(began)
		})
		restartWithClients(c, 1)
		reading.Wait()
		if waited < 600*time.Millisecond {
			t.Errorf("WAIT returned after %v, want at least 600ms", waited)
		}
		clustertest.ExpectReplies(endless, "#1")
		endless.Expect("PONG", "PING")
	})
}

func TestRestartClosesClientsThatCannotBeKept(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		unselected, malformed, large := c.Client(1), c.Client(1), c.Client(1)
		unselected.Do("SELECT", "99999")
		sendRaw(malformed, "BRPOP jobs 0\r\n\"unbalanced\r\n")
		large.Run("MULTI")
		for range 65 {
			large.Expect("QUEUED", "ECHO", strings.Repeat("x", 1<<20))
		}
		restartWithClients(c, 1)
		for _, conn := range []*respconn.Conn{unselected, malformed, large} {
			expectExpelled(conn)
		}
	})
}

// Each request runs exactly once while clients keep sending pipelines and both hosts restart in turn.
func TestRestartRunsEachRequestOnce(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		var clients sync.WaitGroup
		done := make(chan struct{})
		for i := range 4 {
			conn := c.Client(1 + i%2)
			clients.Go(func() { countInPipelines(conn, fmt.Sprint("n", i), done) })
		}
		for _, host := range []int{1, 2, 2, 1} {
			time.Sleep(20 * time.Millisecond)
			restartWithClients(c, host)
		}
		close(done)
		clients.Wait()
	})
}

// countInPipelines sends pipelines of INCR, GET and transactions until done is closed. It fails the test if an
// increment is lost or repeated.
func countInPipelines(conn *respconn.Conn, key string, done <-chan struct{}) {
	const rounds = 10
	pipeline := strings.Repeat(fmt.Sprintf("INCR %[1]s\r\nGET %[1]s\r\nMULTI\r\nINCR %[1]s\r\nEXEC\r\n", key), rounds)
	for n, last := 0, false; !last; {
		select {
		case <-done:
			last = true
		default:
		}
		io.WriteString(conn, pipeline) // a write error makes the reads below fail
		for range rounds {
			n += 2
			for _, want := range []string{fmt.Sprint("#", n-1), strconv.Itoa(n - 1), "OK", "QUEUED", fmt.Sprintf("[#%d]", n)} {
				if got, err := conn.TryReceive(); got != want {
					conn.T.Errorf("%s: got %q, %v, want %s", key, got, err, want)
					return
				}
			}
		}
		time.Sleep(time.Millisecond)
	}
}

func TestRestartEndsRevokedAccess(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		admin := c.Client(1)
		users := map[string]*respconn.Conn{}
		for _, name := range []string{"stays", "deleted", "changed", "disabled", "deafened"} {
			admin.Run("ACL SETUSER " + name + " on >secret ~* &* +@all")
			users[name] = loggedIn(c, 2, name+" secret")
		}
		users["deafened"].Run("SUBSCRIBE c")
		users["default"] = c.Client(2)
		users["default"].Run("PING")
		c.StopForRestart(2)
		admin.Run("ACL DELUSER deleted", "ACL SETUSER changed resetpass >other", "ACL SETUSER disabled off", "ACL SETUSER deafened resetchannels",
			"CONFIG SET requirepass new")
		c.Boot(2)
		users["stays"].Expect("stays", "ACL", "WHOAMI")
		delete(users, "stays")
		for _, conn := range users {
			expectExpelled(conn)
		}

		stranger := c.Client(2)
		stranger.Expect("-NOAUTH Authentication required.", "GET", "k")
		restartWithClients(c, 2)
		stranger.Expect("-NOAUTH Authentication required.", "GET", "k")
	})
}

func TestRestartAppliesNewSettings(t *testing.T) {
	for name, edit := range map[string]func(*resp.Config){
		"listener": func(config *resp.Config) { clear(config.Listeners) },
		"password": func(config *resp.Config) { config.Logins.Default = &acl.Password{1} },
		"database": func(config *resp.Config) { config.OnDemand = nil },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
				conn := c.Client(1)
				conn.Run("SELECT 5")
				c.ConfigureServer = func(_ int, config *resp.Config) { edit(config) }
				restartWithClients(c, 1)
				expectExpelled(conn)
			})
		})
	}
}

func TestRestartClearsClientCaches(t *testing.T) {
	restartInEachRole(t, cluster.Options{}, func(c *cluster.Cluster, host, other int) {
		conn, receiver, redirected := c.Client(host), c.Client(host), c.Client(host)
		conn.Run("HELLO 3", "CLIENT TRACKING ON", "GET k")
		redirected.Run("CLIENT TRACKING ON BCAST REDIRECT " + receiver.Do("CLIENT", "ID")[1:])
		receiver.Run("SUBSCRIBE __redis__:invalidate")
		const flush, redirectedFlush = ">invalidate nil<", "[message __redis__:invalidate nil]"
		c.StopForRestart(host)
		clustertest.ExpectReplies(conn, flush) // the cache is flushed at shutdown, because a stopped host cannot send invalidations
		clustertest.ExpectReplies(receiver, redirectedFlush)
		c.Boot(host)
		conn.Send("GET", "k")
		skipping := func(conn *respconn.Conn, skipped string) string {
			got := conn.Receive()
			for got == skipped {
				got = conn.Receive()
			}
			return got
		}
		skipping(conn, flush)
		c.Client(other).Run("SET k v")
		if got := skipping(conn, flush); got != ">invalidate [k]<" {
			c.T.Errorf("push = %s, want an invalidation of k", got)
		}
		if got := skipping(receiver, redirectedFlush); got != "[message __redis__:invalidate [k]]" {
			c.T.Errorf("the redirect target got %s, want an invalidation of k", got)
		}
	})
}

//ci:race
func TestRestartClosesSubscribersThatMissedMessages(t *testing.T) {
	restartInEachRole(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster, host, other int) {
		subscribe := func(request string) *respconn.Conn {
			conn := c.Client(host)
			conn.Run(request)
			return conn
		}
		publisher := c.Client(other)
		publisher.Run("CONFIG SET notify-keyspace-events KEA")
		quiet, quietPattern := subscribe("SUBSCRIBE c"), subscribe("PSUBSCRIBE c*")
		closed := []*respconn.Conn{subscribe("SUBSCRIBE busy"), subscribe("PSUBSCRIBE b*y"), subscribe("SSUBSCRIBE shard"), subscribe("SUBSCRIBE third"),
			subscribe("SUBSCRIBE __keyevent@0__:expired"), subscribe("PSUBSCRIBE *expired")}
		publisher.Run("PUBLISH c before")
		c.StopForRestart(host)
		publisher.Run("PUBLISH busy missed", "SPUBLISH shard missed", "SPUBLISH c elsewhere", "PUBLISH unheard x")
		c.Client(3).Run("PUBLISH third missed")
		time.Sleep(5 * time.Second)
		c.Boot(host)
		publisher.Run("PUBLISH busy later")
		for _, conn := range closed {
			expectExpelled(conn)
		}
		publisher.Expect("#2", "PUBLISH", "c", "after")
		clustertest.ExpectReplies(quiet, "[message c before]", "[message c after]")
		clustertest.ExpectReplies(quietPattern, "[pmessage c* c before]", "[pmessage c* c after]")
	})
}

//ci:race
func TestRestartClosesSubscribersWithoutRecord(t *testing.T) {
	for name, meanwhile := range map[string]func(*cluster.Cluster){
		"peer restarted": func(c *cluster.Cluster) { c.Restart(3) },
		"peer dead":      func(c *cluster.Cluster) { c.Kill(3) },
		"peer new":       func(c *cluster.Cluster) { c.Boot(4) },
		"record full":    func(c *cluster.Cluster) { c.Client(3).Run("PUBLISH " + strings.Repeat("x", 70_000) + " m") },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
				conn := c.Client(2)
				conn.Run("PSUBSCRIBE c")
				c.StopForRestart(2)
				meanwhile(c)
				c.Boot(2)
				time.Sleep(2 * time.Second)
				expectExpelled(conn)
			})
		})
	}
}

// A restartable is a server on real sockets, with event loops, that can be restarted while its node keeps running.
type restartable struct {
	*site
	path string
}

func newRestartable(t *testing.T) *restartable {
	r := &restartable{site: newSite(t, 1)}
	r.path = r.socks[0]
	r.nodes[0].StopServer()
	r.resume(resp.Handover{})
	return r
}

func (r *restartable) park() resp.Handover {
	n := r.nodes[0]
	n.Server.ParkClients()
	n.StopServer()
	return n.HandOver()
}

func (r *restartable) resume(h resp.Handover) {
	ln, err := resp.Listen(r.path)
	if err != nil {
		r.T.Fatal(err)
	}
	n := r.nodes[0]
	config := n.ServerConfig(databases.Plan{Mapped: keyspace.Map{{Region: "Loc"}}})
	config.Listeners, config.Resumed, config.OutputLimit = map[string]string{r.path: "local"}, h, 4<<20
	n.Serve(config, ln)
	r.T.Cleanup(n.StopServer)
}

func TestRestartOfSockets(t *testing.T) {
	t.Parallel()
	r := newRestartable(t)
	idle, slow, gone, killed := r.client(0, "0"), r.client(0, "0"), r.client(0, "0"), r.client(0, "0")
	value := strings.Repeat("0123456789", 50_000)
	idle.Expect("OK", "SET", "large", value)
	const reads = 20 // the replies exceed the socket buffer and the output limit
	sendRaw(slow, strings.Repeat("GET large\r\nINCR n\r\n", reads))
	idle.Until("#1", "EXISTS", "n")
	gone.Send("BRPOP", "jobs", "0")
	awaitBlocked(idle, 1)
	idle.Run("CLIENT KILL ID " + killed.Do("CLIENT", "ID")[1:])

	h := r.park()
	gone.Close()
	r.resume(resp.Handover{})
	r.client(0, "0").Run("RPUSH jobs one")
	r.nodes[0].StopServer()
	r.resume(h)

	expectExpelled(killed)
	for i := range reads {
		if slow.Receive() != value {
			t.Fatalf("GET %d did not return the stored value", i)
		}
		clustertest.ExpectReplies(slow, fmt.Sprint("#", i+1))
	}
	idle.Expect("[one]", "LRANGE", "jobs", "0", "-1")

	done := make(chan struct{})
	var counting sync.WaitGroup
	counting.Go(func() { countInPipelines(slow, "counter", done) })
	for range 20 {
		idle.Expect("PONG", "PING")
		r.resume(r.park())
	}
	close(done)
	counting.Wait()
}

// CLUSTER SLOTS lists a dead host to redis-py, unless the connection has sent READONLY and would read
// from that host.
func TestRestartKeepsReadOnly(t *testing.T) {
	runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(1)
		plain, readOnly := c.ClientFrom(2, 2, cluster.ClusterPort), c.ClientFrom(2, 2, cluster.ClusterPort)
		plain.Run("CLIENT SETINFO LIB-NAME redis-py")
		readOnly.Run("CLIENT SETINFO LIB-NAME redis-py", "READONLY")
		restartWithClients(c, 2)
		time.Sleep(time.Minute)
		for conn, want := range map[*respconn.Conn]bool{plain: true, readOnly: false} {
			if slots := conn.Words("CLUSTER SLOTS"); strings.Contains(slots, cluster.Addr(1).String()) != want {
				t.Errorf("CLUSTER SLOTS after a restart = %s, want the dead host listed: %t", slots, want)
			}
		}
	})
}
