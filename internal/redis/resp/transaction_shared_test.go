// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
	"lateral/internal/testutil/resptest"
)

// An interruptedReader runs read-only scripts and transactions in a session of its own. Other clients can act
// before its second command.
type interruptedReader struct {
	*resptest.Client
	server    *resp.Server
	meanwhile func()   // called before the second command, if the command lock is shared then
	locks     []string // how the command lock was held before each command
}

func newInterruptedReader(server *resp.Server, meanwhile func()) *interruptedReader {
	r := &interruptedReader{Client: resptest.NewClient(server.Keyspace()), server: server, meanwhile: meanwhile}
	r.Host, r.Session.SharesTransactions = r, true
	return r
}

func (r *interruptedReader) beforeCommand() {
	if r.server.Exclusive() {
		r.locks = append(r.locks, "exclusive")
		return
	}
	r.locks = append(r.locks, "shared")
	if len(r.locks) == 2 {
		r.meanwhile()
	}
}

func (r *interruptedReader) AdmitFromScript(*command.Command, [][]byte) error {
	r.beforeCommand()
	return nil
}

func (r *interruptedReader) eval(script string) string {
	return r.Do([][]byte{[]byte("EVAL_RO"), []byte(script), []byte("0")})
}

func (r *interruptedReader) exec(requests ...string) string {
	var queued []command.Request
	for _, request := range requests {
		args := resptest.Words(request)
		queued = append(queued, command.Request{Command: r.Table.Lookup(args[0]), Args: args})
	}
	r.Out.Truncate(0)
	err := r.Exec(&r.Out, queued, func() error {
		return r.RunQueued(&r.Out, queued, func(command.Request) { r.beforeCommand() })
	})
	if err != nil {
		return err.Error()
	}
	return resptest.Show(r.Out.B)
}

// A read-only script or transaction lets other clients write, and still sees a single point in time.
func TestReadOnlyTransactionsShareTheLock(t *testing.T) {
	const once, twice = "shared shared", "shared shared exclusive exclusive"
	cases := []struct {
		name   string
		writes []string
		wait   time.Duration // before the writes; the keys expire halfway through
		want   string
		locks  string
	}{
		{name: "no write", want: "[1 1]", locks: once},
		{name: "another key", writes: []string{"SET other 2"}, want: "[1 1]"}, // It may share a counter with a or b.,
		{name: "both keys", writes: []string{"SET a 2", "SET b 2"}, want: "[2 2]", locks: twice},
		{name: "edits in place", writes: []string{"INCR a", "APPEND b 0"}, want: "[2 10]", locks: twice},
		{name: "a removal", writes: []string{"DEL b"}, want: "[1 nil]", locks: twice},
		{name: "expiry", wait: 20 * time.Millisecond, writes: []string{"SET c 2"}, want: "[nil nil]", locks: twice},
	}
	for _, tc := range cases {
		for _, kind := range []string{"script", "transaction"} {
			if kind == "script" && tc.wait > 0 {
				continue // The script would count as slow.
			}
			t.Run(tc.name+" "+kind, func(t *testing.T) {
				withTwoDatabases(t, 2, func(c *cluster.Cluster) {
					primary := c.AwaitPrimary()
					writer := c.Client(primary)
					for _, host := range c.Running() {
						for _, key := range []string{"a", "b", "c"} {
							writer.Run(fmt.Sprint("SET ", key, " 1 PX ", cmp.Or(tc.wait/2, time.Hour).Milliseconds()))
						}
						r := newInterruptedReader(c.Nodes[host].Server, func() {
							time.Sleep(tc.wait)
							writer.Run(tc.writes...)
						})
						var got string
						if kind == "script" {
							got = r.eval("return {redis.call('GET', 'a'), redis.call('GET', 'b')}")
						} else {
							got = r.exec("GET a", "GET b")
						}
						got, locks := strings.ReplaceAll(got, `"`, ""), strings.Join(r.locks, " ")
						if got != tc.want || !strings.HasPrefix(locks, once) || (tc.locks != "" && locks != tc.locks) {
							t.Errorf("h%d: got %s with locks %q, want %s with locks %q", host, got, locks, tc.want, tc.locks)
						}
					}
				})
			})
		}
	}
}

// A script that reads keys without listing them, or has an effect, starts again under the exclusive lock.
func TestSharedScriptFallsBackToExclusiveLock(t *testing.T) {
	for _, step := range []string{"redis.call('RANDOMKEY')", "redis.call('SELECT', 1)", "redis.pcall('SORT_RO', 'l')", "redis.log(redis.LOG_WARNING, 'x')"} {
		withTwoDatabases(t, 1, func(c *cluster.Cluster) {
			r := newInterruptedReader(c.Nodes[1].Server, func() {})
			got := r.eval("redis.call('GET', 'a') " + step + " return 'done'")
			if got != `"done"` || len(r.locks) < 2 || r.locks[0] != "shared" || slices.Contains(r.locks[1:], "shared") {
				t.Errorf("%s: got %s with locks %q, want done, with only the first command under the shared lock", step, got, r.locks)
			}
		})
	}
}

// One client increments a key and then b, so no point in time has b ahead of the first key.
//
//ci:race
func TestReadsOfSeveralKeysSeeOnePointInTime(t *testing.T) {
	t.Run("one database", func(t *testing.T) {
		withTwoDatabases(t, 2, func(c *cluster.Cluster) {
			expectOnePointInTime(t, "a", c.AwaitPrimary(), c.Running(), c.Client)
		})
	})
	t.Run("two regions of a prefix map", func(t *testing.T) {
		clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
			primary := c.AwaitPrimary()
			expectOnePointInTime(t, "loc:a", primary, []int{primary}, c.Client)
		}, withPrefixes)
	})
	t.Run("a backing tier", func(t *testing.T) {
		s := backedSite(t, redistest.Start(t))
		expectOnePointInTime(t, "a", 0, []int{0, 1}, func(host int) *respconn.Conn { return s.client(host, "0") })
	})
}

// expectOnePointInTime increments first and b through one host, and reads both keys on the given hosts meanwhile.
func expectOnePointInTime(t *testing.T, first string, writesOn int, hosts []int, connect func(host int) *respconn.Conn) {
	writer := connect(writesOn)
	writer.Run("SET "+first+" 0", "SET b 0", "SET pad 0")
	padding := strings.Repeat(" pad", 200)
	reads := [][]string{
		{"MGET " + first + padding + " b"},
		{"MULTI", "GET " + first, "MGET" + padding, "GET b", "EXEC"},
		{"EVAL_RO return{redis.call('GET','" + first + "'),redis.call('MGET',unpack(ARGV))[1],redis.call('GET','b')} 0" + padding},
	}
	var readers sync.WaitGroup
	for _, host := range hosts {
		for _, read := range reads {
			client := connect(host)
			readers.Go(func() {
				for range 200 {
					var reply string
					for _, request := range read {
						reply = client.Words(request)
					}
					words := strings.Fields(strings.Trim(reply, "[]"))
					var a, b int
					_, err := fmt.Sscan(strings.ReplaceAll(words[0]+" "+words[len(words)-1], "$", ""), &a, &b)
					if err != nil || b > a || a > b+1 {
						t.Errorf("h%d: %.7s read a = %s and b = %s, want b = a or a - 1", host, read[0], words[0], words[len(words)-1])
						return
					}
				}
			})
		}
	}
	for range 300 {
		for range 10 {
			writer.Send("INCR", first)
			writer.Send("INCR", "b")
		}
		for range 20 {
			writer.Receive()
		}
	}
	readers.Wait()
}
