// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/cluster/invitation"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func withLogins(l resp.Logins) cluster.Options {
	return cluster.Options{ConfigureServer: func(_ int, c *resp.Config) { c.Logins = l }}
}

func loggedIn(c *cluster.Cluster, host int, credentials string) *respconn.Conn {
	c.T.Helper()
	client := c.Client(host)
	client.Run("AUTH " + credentials)
	return client
}

func expectPart(conn *respconn.Conn, want string, requests ...string) {
	conn.T.Helper()
	if got := conn.Try(requests...); !strings.Contains(got, want) {
		conn.T.Errorf("%q: got %.300s, want %s", requests, got, want)
	}
}

func expectExpelled(conn *respconn.Conn) {
	conn.T.Helper()
	conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	if rest, err := io.ReadAll(conn); len(rest) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		conn.T.Errorf("read = %q, %v; want a closed connection", rest, err)
	}
}

//ci:race
func TestUsersAreSharedByAllHosts(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		admin := c.Client(2)
		admin.Run("ACL SETUSER app on >word ~app:* +@all -@dangerous", "ACL SETUSER gone on nopass", "ACL SETUSER default >admin")
		clustertest.Dialogue(admin, "ACL SETUSER app +@all nonsense -> -ERR Error in ACL SETUSER modifier 'nonsense'", "ACL DELUSER gone gone none -> #1")
		check := func() {
			for _, host := range c.Running() {
				clustertest.Dialogue(c.Client(host), "GET app:1 -> -NOAUTH", "AUTH gone x -> -WRONGPASS", "AUTH app admin -> -WRONGPASS", "AUTH app word -> OK",
					"SET app:1 v -> OK", "GET other -> -NOPERM", "FLUSHALL -> -NOPERM", "ACL SETUSER app +@all -> -NOPERM", "ACL WHOAMI -> app")
			}
		}
		check()
		c.PowerFail(1, 2)
		c.Boot(1, 2, 3)
		check()
	})
}

func TestRulesHoldInScriptsAndTransactions(t *testing.T) {
	exact := cluster.Options{Together: true, Map: cluster.Same("0=X"),
		File: cluster.Same(invitation.Regions + "jcs.region.X.cacheattributes.Mode=exact\n")}
	for _, options := range []cluster.Options{{}, exact} {
		cluster.Run(t, options, func(c *cluster.Cluster) {
			for host := 1; host <= 2; host++ {
				admin := c.Client(host)
				admin.Run("ACL SETUSER app reset on nopass ~a* &a +@all -flushdb", "SET secret 1", "DEL a")
				app := loggedIn(c, host, "app x")
				for _, call := range []string{"'DEL', 'secret'", "'GET', 'secret'", "'PUBLISH', 'b', 'm'", "'FLUSHDB'"} {
					script := `EVAL "redis.call('SET', 'a1', 1) return redis.call(` + call + `)" 1 a1`
					expectPart(app, "ACL failure in script", script)
					expectPart(app, "ACL failure in script", "MULTI", script, "EXEC")
					expectPart(app, "ACL failure in script", "MULTI", "CLIENT ID", script, "EXEC")
				}
				expectPart(admin, "context lua object flushdb username app", "ACL LOG 1")
				const asks = `EVAL "redis.call('DEL', 'a') return {redis.acl_check_cmd('GET', 'secret'), redis.acl_check_cmd('GET', 'a')}" 1 a`
				clustertest.ExpectLast(app, "[nil #1]", asks)
				clustertest.ExpectLast(admin, "[#1 #1]", asks)
				expectPart(app, "-EXECABORT", "MULTI", "INCR a", "DEL secret", "EXEC")

				app.Run("MULTI", "SET a 1", "INCR a")
				c.Client(3 - host).Run("ACL SETUSER app -incr")
				clustertest.Dialogue(app, "EXEC -> -EXECABORT Transaction discarded because of: NOPERM", "GET a -> nil")
				admin.Expect("1", "GET", "secret")
			}
		})
	}
}

func TestNewRulesReachConnectedClients(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for host := 1; host <= 2; host++ {
			admin := c.Client(3 - host)
			admin.Run("ACL SETUSER app on nopass ~* &* +@all")
			open := func(request ...string) *respconn.Conn {
				conn := loggedIn(c, host, "app x")
				conn.Send(request...)
				clustertest.Settle()
				return conn
			}
			kept, dropped := open("SUBSCRIBE", "a"), open("PSUBSCRIBE", "a*")
			served, refused, monitor := open("BLPOP", "a", "0"), open("BLPOP", "b", "0"), open("MONITOR")
			kept.Receive()
			dropped.Receive()
			monitor.Receive()
			admin.Run("ACL SETUSER app resetkeys ~a resetchannels &a -monitor")
			expectExpelled(dropped)
			expectExpelled(monitor)
			clustertest.ExpectReplies(refused, "-NOPERM No permissions to access a key")
			admin.Run("RPUSH a x", "RPUSH b y", "PUBLISH a m")
			clustertest.ExpectReplies(served, "[a x]")
			clustertest.ExpectReplies(kept, "[message a m]")
			admin.Expect("y", "LPOP", "b")

			served.Expect("#1", "ACL", "DELUSER", "app")
			expectExpelled(served)
			expectExpelled(kept)
		}
	})
}

//ci:race
func TestPasswordChangesWithoutALockout(t *testing.T) {
	old := resp.Passwords{Default: new(sha256.Sum256([]byte("old")))}
	cluster.Run(t, withLogins(resp.Logins{Passwords: old}), func(c *cluster.Cluster) {
		admin := loggedIn(c, 2, "old")
		admin.Run("ACL SETUSER default -flushall")
		c.Nodes[1].Server.SetPasswords(resp.Passwords{Default: new(sha256.Sum256([]byte("of-a-file")))})
		clustertest.Dialogue(c.Client(1), "AUTH old -> -WRONGPASS", "AUTH of-a-file -> OK", "FLUSHALL -> -NOPERM")

		admin.Run("ACL SETUSER default >new")
		early := loggedIn(c, 1, "old")
		loggedIn(c, 1, "new").Run("ACL SETUSER default <old")
		for range 30 {
			clustertest.Dialogue(c.Client(1), "AUTH old -> -WRONGPASS invalid")
		}
		loggedIn(c, 1, "new").Run("SET k v")
		early.Expect("v", "GET", "k")
	})
}

func TestNewHostAdmitsNobodyBeforeItKnowsTheUsers(t *testing.T) {
	for _, rule := range []string{">word", "resetkeys"} {
		cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
			c.Client(1).Run("SET k secret", "ACL SETUSER admin on nopass ~* +@all", "ACL SETUSER default "+rule)
			c.Partition(1, 2)
			c.Start(2)
			reader, writer := c.Client(2), c.Client(2)
			reader.Send("GET", "k")
			writer.Send("DEL", "k")
			time.Sleep(time.Second)
			c.Heal()
			c.AwaitReady(2)
			for _, early := range []*respconn.Conn{reader, writer} {
				if rule == ">word" {
					expectExpelled(early)
				} else {
					clustertest.ExpectReplies(early, "-NOPERM No permissions to access a key")
				}
			}
			loggedIn(c, 2, "admin x").Expect("secret", "GET", "k")
		})
	}
}

func TestOpenDefaultServesNoOtherMachine(t *testing.T) {
	word := resp.Passwords{Default: new(sha256.Sum256([]byte("word")))}
	cluster.Run(t, withLogins(resp.Logins{Passwords: word, Protected: true}), func(c *cluster.Cluster) {
		loggedIn(c, 2, "word").Run("ACL SETUSER app on >a +ping", "ACL SETUSER default nopass")
		clustertest.Dialogue(c.Client(1), "GET k -> -DENIED", "AUTH default x -> -DENIED", "AUTH app a -> OK", "PING -> PONG", "RESET -> RESET", "PING -> -DENIED")
	})
}

func TestRenamedCommands(t *testing.T) {
	renames := acl.Renames{}
	if err := errors.Join(resp.Catalog().Rename(renames, "FLUSHALL", ""), resp.Catalog().Rename(renames, "SADD", "Put")); err != nil {
		t.Fatal(err)
	}
	cluster.Run(t, withLogins(resp.Logins{Renames: renames}), func(c *cluster.Cluster) {
		for host := 1; host <= 2; host++ {
			client := c.Client(host)
			expectPart(client, "-ERR unknown command 'flushall'", "DEL s", "flushall")
			expectPart(client, "-ERR unknown command 'SADD'", "PUT s a", "put s b", "SADD s x")
			clustertest.ExpectLast(client, "[#1]", "MULTI", "PUT s c", "EXEC")
			expectPart(client, "Unknown Redis command", `EVAL "redis.call('PUT', 's', 'd') redis.call('FLUSHALL')" 0`)
			client.Expect("#4", "SCARD", "s")
		}
	})
}

func TestUsersFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.acl")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	word := resp.Passwords{Default: new(sha256.Sum256([]byte("word")))}
	cluster.Run(t, withLogins(resp.Logins{File: path, Passwords: word}), func(c *cluster.Cluster) {
		one, two := loggedIn(c, 1, "word"), loggedIn(c, 2, "word")
		one.Run("ACL SETUSER old")
		write("user a on >secret (+get ~a)\nuser b nonsense")
		expectPart(two, "line 2: rule 1: Syntax error", "ACL LOAD")
		one.Expect("[default old]", "ACL", "USERS")
		write("user a on >secret (+get ~a)\nuser default on nopass ~* &* +@all")
		two.Run("ACL LOAD")
		one.Expect("[a default]", "ACL", "USERS")
		clustertest.Dialogue(c.Client(1), "GET a -> -NOAUTH", "AUTH a secret -> OK", "GET a -> nil")

		one.Run("ACL SETUSER c on")
		want := one.Do("ACL", "LIST")
		two.Run("ACL SAVE", "ACL DELUSER a c", "ACL LOAD")
		one.Expect(want, "ACL", "LIST")
	})
}

// A partitioned host still accepts the login of a deleted user, but that user must not be able to recreate the
// account.
func TestDeletedUserDoesNotReturnByAnAbsentHost(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("ACL SETUSER former on nopass +@all")
		c.Partition(1, 2)
		time.Sleep(5 * time.Second)
		c.Client(1).Run("ACL DELUSER former")
		expectPart(loggedIn(c, 2, "former x"), "LOADING", "MULTI", "ACL SETUSER former on", "EXEC")
		waiting := loggedIn(c, 2, "former x")
		waiting.Send("ACL", "SETUSER", "former", "on")
		time.Sleep(time.Second)
		c.Heal()
		time.Sleep(10 * time.Second)
		expectExpelled(waiting)
		c.Client(1).Expect("[default]", "ACL", "USERS")
	})
}

//ci:race
func TestPasswordFilesOutlastChangesOfRules(t *testing.T) {
	files := func(suffix string) resp.Passwords {
		return resp.Passwords{Default: new(sha256.Sum256([]byte("all" + suffix))), Reader: new(sha256.Sum256([]byte("read" + suffix))), OfFile: true}
	}
	cluster.Run(t, withLogins(resp.Logins{File: filepath.Join(t.TempDir(), "users.acl"), Passwords: files("1")}), func(c *cluster.Cluster) {
		admin := loggedIn(c, 2, "all1")
		admin.Run("ACL SETUSER reader -keys", "ACL SAVE", "ACL LOAD")
		c.Nodes[1].Server.SetPasswords(files("2"))
		clustertest.Dialogue(c.Client(1), "AUTH all1 -> -WRONGPASS", "AUTH all2 -> OK", "AUTH reader read1 -> -WRONGPASS", "AUTH reader read2 -> OK", "KEYS * -> -NOPERM")
		admin.Run("ACL SETUSER reader resetpass")
		clustertest.Dialogue(c.Client(1), "AUTH reader read2 -> -WRONGPASS")
	})
}

func TestUsersOfAnotherHostsFileAreRemoved(t *testing.T) {
	users, err := acl.Parser{Catalog: resp.Catalog()}.ReadFile(strings.NewReader("user a on nopass\nuser b on nopass"))
	if err != nil {
		t.Fatal(err)
	}
	logins := map[int]resp.Logins{1: {Users: users}, 2: {File: os.DevNull}}
	cluster.Run(t, cluster.Options{ConfigureServer: func(host int, c *resp.Config) { c.Logins = logins[host] }}, func(c *cluster.Cluster) {
		c.Client(2).Run("ACL DELUSER a")
		c.Client(1).Expect("[b default]", "ACL", "USERS")
		c.Client(2).Run("ACL LOAD")
		c.Client(1).Expect("[default]", "ACL", "USERS")
	})
}

func TestChangeOfUsersDoesNotWaitForAHungDisk(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Disks[1].SetDelay(time.Minute)
		clustertest.Dialogue(c.Client(2), "ACL SETUSER app -> OK")
		c.Disks[1].SetDelay(0)
		time.Sleep(2 * time.Minute)
		c.Client(1).Expect("[app default]", "ACL", "USERS")
	})
}

func TestSimultaneousEditsOfAUserAllHold(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Delay(1, 2, 5*time.Millisecond)
		c.Delay(1, 3, 5*time.Millisecond)
		for _, inTransaction := range []bool{false, true} {
			c.Client(1).Run("ACL SETUSER app reset")
			var editors sync.WaitGroup
			for _, host := range c.Running() {
				conn := c.Client(host)
				editors.Go(func() {
					for i := range 5 {
						requests := []string{fmt.Sprintf("ACL SETUSER app ~key:%d:%d", host, i)}
						if inTransaction {
							requests = []string{"MULTI", "INCR edits", requests[0], "EXEC"}
						}
						conn.Run(requests...)
					}
				})
			}
			editors.Wait()
			c.Client(1).Run("ACL SETUSER app on") // waits until all hosts have applied the earlier edits
			for _, host := range c.Running() {
				if got := c.Client(host).Words("ACL GETUSER app"); strings.Count(got, "~key:") != 15 {
					t.Errorf("in transaction = %v: user on host %d = %s, want 15 key patterns", inTransaction, host, got)
				}
			}
		}
	})
}

//ci:race
func TestOnlyACommandThatNamesThePasswordRemovesIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.acl")
	cluster.Run(t, withLogins(resp.Logins{File: path}), func(c *cluster.Cluster) {
		raw, err := c.Dial(c.T.Context(), 2, cluster.TrustedPort)
		if err != nil {
			c.T.Fatal(err)
		}
		operator := respconn.New(c.T, raw)
		operator.Run("ACL SAVE", "CONFIG SET requirepass word", "ACL LOAD", "ACL SETUSER app on", "LATERAL.CONFIG UNSET users")
		clustertest.Dialogue(c.Client(1), "GET k -> -NOAUTH", "AUTH word -> OK", "ACL USERS -> [default]")

		operator.Run("ACL SETUSER default off", "LATERAL.CONFIG UNSET requirepass")
		clustertest.Dialogue(operator, "LATERAL.CONFIG UNSET users -> -ERR nothing was changed")
		clustertest.Dialogue(c.Client(1), "GET k -> -NOAUTH")
	})
}
