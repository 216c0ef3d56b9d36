// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
	"lateral/lateraltest"
)

func TestRegionsAreDatabasesAndPrefixes(t *testing.T) {
	s := newSite(t, 1)
	local, replicated := s.client(0, "0"), s.client(0, "2")
	local.Expect("OK", "SET", "k", "local")
	replicated.Expect("nil", "GET", "k")
	replicated.Expect("OK", "SET", "k", "replicated")
	local.Expect("local", "GET", "k")
	if rep, err := s.nodes[0].Do(t.Context(), cache.Command{Op: cache.Get, Region: "Rep", Key: "k"}); err != nil || rep.Element.Value.Bytes != "replicated" {
		t.Errorf("Get from region Rep = %+v, %v; want replicated", rep.Element, err)
	}
	local.Expect("-ERR DB index is out of range", "SELECT", "-1")
	local.Expect("[k]", "KEYS", "*")
	// All databases share the keys under a mapped prefix.
	local.Do("SET", "ses:1", "x")
	replicated.Expect("x", "GET", "ses:1")
	if got := sorted(replicated.Do("KEYS", "*")); got != "k ses:1" {
		t.Errorf("KEYS = %s, want k ses:1", got)
	}
	local.Expect("#2", "DBSIZE")
	if got := sorted(local.Do("SCAN", "0", "COUNT", "1000")); got != "0 k ses:1" {
		t.Errorf("SCAN = %s, want 0 k ses:1", got)
	}
	// Redis clients can use key names that are special in the JCS API. For example, DEL p: must not remove the keys with
	// that prefix.
	for _, key := range []string{"p:", "", "\x00gx"} {
		local.Expect("OK", "SET", key, "v")
		local.Expect("v", "GET", key)
	}
	local.Expect("OK", "SET", "p:1", "stays")
	local.Expect("#1", "DEL", "p:")
	local.Expect("stays", "GET", "p:1")
}

func TestParseMap(t *testing.T) {
	m, err := keyspace.ParseMap("0=A, 3=B,s:*=A")
	if err != nil || fmt.Sprint(m) != "[{0  A} {3  B} {0 s: A}]" {
		t.Errorf("ParseMap = %v, %v; want databases 0 and 3, and the prefix s:", m, err)
	}
	for _, bad := range []string{"", "0", "0=", "x=A", "*=A", "-1=A", "65536=A", "0=A,0=B", "s:*=A,s:*=B"} {
		if m, err := keyspace.ParseMap(bad); err == nil {
			t.Errorf("ParseMap(%q) = %v, want an error", bad, m)
		}
	}
}

// A SCAN that takes several calls returns every key exactly once.
func TestScanInPieces(t *testing.T) {
	s := newSite(t, 1)
	for _, db := range []string{"0", "2"} {
		c := s.client(0, db)
		for i := range 1500 {
			c.Expect("OK", "SET", fmt.Sprint("key", i), "v")
		}
		seen, cursor, calls := map[string]int{}, "0", 0
		for {
			calls++
			parts := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(c.Do("SCAN", cursor, "COUNT", "100", "MATCH", "key*")))
			for _, k := range parts[1:] {
				seen[k]++
			}
			if cursor = parts[0]; cursor == "0" {
				break
			}
			if _, err := strconv.ParseUint(cursor, 10, 53); err != nil {
				t.Fatalf("a cursor that clients may not be able to send back: %s", cursor)
			}
		}
		for k, n := range seen {
			if n != 1 {
				t.Errorf("database %s: SCAN returned %s %d times, want once", db, k, n)
			}
		}
		if len(seen) != 1500 || calls < 10 || calls > 40 {
			t.Errorf("database %s: %d keys in %d calls, want 1500 in 10 to 40", db, len(seen), calls)
		}
	}
}

// INCR and HINCRBY are atomic on one node: concurrent clients lose no increment.
func TestCountersAreAtomicOnANode(t *testing.T) {
	s := newSite(t, 1)
	for _, db := range []string{"0", "2"} {
		var wg sync.WaitGroup
		for range 8 {
			c := s.client(0, db)
			wg.Go(func() {
				for range 200 {
					c.Do("INCR", "n")
					c.Do("HINCRBY", "h", "f", "1")
				}
			})
		}
		wg.Wait()
		c := s.client(0, db)
		c.Expect("1600", "GET", "n")
		c.Expect("1600", "HGET", "h", "f")
	}
}

func TestTransactions(t *testing.T) {
	s := newSite(t, 1)
	a, b := s.client(0, "2"), s.client(0, "2")
	a.Expect("OK", "WATCH", "k")
	b.Expect("OK", "SET", "k", "other")
	a.Expect("OK", "MULTI")
	a.Expect("QUEUED", "SET", "k", "mine")
	a.Expect("nil", "EXEC")
	a.Expect("other", "GET", "k")
	// A change through the Go API also aborts a transaction that watches the key.
	a.Expect("OK", "WATCH", "k")
	if _, err := s.nodes[0].Do(t.Context(), cache.Command{Op: cache.Remove, Region: "Rep", Key: "k"}); err != nil {
		t.Fatal(err)
	}
	a.Expect("OK", "MULTI")
	a.Expect("QUEUED", "PING")
	a.Expect("nil", "EXEC")
	// No client sees a partial transaction.
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			default:
			}
			if got := b.Do("MGET", "x", "y"); got != "[nil nil]" && got[1:len(got)/2] != got[len(got)/2+1:len(got)-1] {
				t.Errorf("half of a transaction: %s", got)
				return
			}
		}
	}()
	for i := range 300 {
		v := fmt.Sprint(1000 + i)
		for _, line := range []string{"MULTI", "SET x " + v, "SET y " + v} {
			a.Words(line)
		}
		a.Expect("[OK OK]", "EXEC")
	}
	close(stop)
	<-done
}

func TestLockScripts(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "2")
	release := "if redis.call(\"get\",KEYS[1]) == ARGV[1] then return redis.call(\"del\",KEYS[1]) else return 0 end"
	redisPy := `
        local token = redis.call('get', KEYS[1])
        if not token or token ~= ARGV[1] then
            return 0
        end
        redis.call('del', KEYS[1])
        return 1
    `
	extend := `
        local token = redis.call('get', KEYS[1])
        if not token or token ~= ARGV[1] then
            return 0
        end
        local expiration = redis.call('pttl', KEYS[1])
        if not expiration then
            expiration = 0
        end
        if expiration < 0 then
            return 0
        end

        local newttl = ARGV[2]
        if ARGV[3] == "0" then
            newttl = ARGV[2] + expiration
        end
        redis.call('pexpire', KEYS[1], newttl)
        return 1
    `
	prolong := `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("pexpire", KEYS[1], ARGV[2]) else return 0 end`
	for _, script := range []string{release, redisPy} {
		c.Expect("OK", "SET", "lock", "me", "NX", "PX", "60000")
		c.Expect("nil", "SET", "lock", "you", "NX", "PX", "60000")
		c.Expect("#0", "EVAL", script, "1", "lock", "you")
		c.Expect("#1", "EVAL", script, "1", "lock", "me")
		c.Expect("#0", "EVAL", script, "1", "lock", "me")
	}
	sum := c.Do("SCRIPT", "LOAD", release)
	if h := sha1.Sum([]byte(release)); sum != hex.EncodeToString(h[:]) {
		t.Errorf("SCRIPT LOAD = %s, want %x", sum, h)
	}
	c.Do("SET", "lock", "me")
	c.Expect("[#1 #0]", "SCRIPT", "EXISTS", sum, "x")
	c.Expect("#1", "EVALSHA", sum, "1", "lock", "me")
	c.Expect("-NOSCRIPT No matching script. Please use EVAL.", "EVALSHA", "0000", "1", "lock", "me")
	c.Do("SET", "lock", "me")
	c.Expect("#0", "EVAL", extend, "1", "lock", "me", "5000", "0") // there is no expiry to extend
	c.Expect("#0", "EVAL", prolong, "1", "lock", "you", "100000")
	began := time.Now()
	c.Expect("#1", "EVAL", prolong, "1", "lock", "me", "100000")
	expectTTL(c, "lock", 100, began)
	c.Expect("#1", "EVAL", extend, "1", "lock", "me", "100000", "0")
	expectTTL(c, "lock", 200, began)
	c.Expect("#1", "EVAL", extend, "1", "lock", "me", "50000", "1")
	expectTTL(c, "lock", 50, began)
}

// locked sets the password "secret" for the default user and "look" for the read-only user.
func locked(t *testing.T) func(c *resp.Config) {
	return func(c *resp.Config) {
		c.Logins.Default, c.Logins.Reader = new(sha256.Sum256([]byte("secret"))), new(sha256.Sum256([]byte("look")))
	}
}

// The read-only user gets NOPERM for write, publish and administrative commands, including a write inside MULTI.
func TestReader(t *testing.T) {
	s := newSite(t, 1, locked(t))
	all, c := respconn.Dial(t, s.socks[0]), respconn.Dial(t, s.socks[0])
	all.Expect("OK", "AUTH", "secret")
	all.Expect("OK", "SET", "k", "v")
	c.Expect("-WRONGPASS invalid username-password pair or user is disabled.", "AUTH", "look")
	c.Expect("OK", "AUTH", "reader", "look")
	c.Expect("v", "GET", "k")
	for _, ask := range []string{"SET k w", "DEL k", "GETEX k EX 1", "FLUSHALL", "EVAL x 0", "PUBLISH a b", "SPUBLISH a b", "CONFIG SET timeout 1", "CONFIG RESETSTAT", "CLIENT KILL ID 1", "MSET k w", "HSET h f v", "SCRIPT FLUSH"} {
		if got := c.Do(strings.Fields(ask)...); !strings.HasPrefix(got, "-NOPERM") {
			t.Errorf("%s = %s, want NOPERM", ask, got)
		}
	}
	c.Expect("OK", "MULTI")
	if got := c.Do("SET", "k", "w"); !strings.HasPrefix(got, "-NOPERM") {
		t.Errorf("SET in MULTI = %s, want NOPERM", got)
	}
	if got := c.Do("EXEC"); !strings.HasPrefix(got, "-EXECABORT") {
		t.Errorf("EXEC = %s, want EXECABORT", got)
	}
	all.Expect("v", "GET", "k")
	c.Expect("OK", "AUTH", "secret")
	c.Expect("OK", "SET", "k", "w")
}

// After ten wrong passwords, even the right password is refused on new connections from the same address.
// Authenticated clients are unaffected.
func TestGuessing(t *testing.T) {
	s := newSite(t, 1, locked(t))
	in, c := respconn.Dial(t, s.socks[0]), respconn.Dial(t, s.socks[0])
	in.Expect("OK", "AUTH", "secret")
	for i := range 10 {
		c.Expect("-WRONGPASS invalid username-password pair or user is disabled.", "AUTH", fmt.Sprint("wrong", i))
	}
	for _, ask := range [][]string{{"AUTH", "secret"}, {"HELLO", "3", "AUTH", "default", "secret"}} {
		if got := respconn.Dial(t, s.socks[0]).Do(ask...); !strings.HasPrefix(got, "-WRONGPASS too many wrong passwords") {
			t.Errorf("%v = %s, want an error about too many wrong passwords", ask, got)
		}
	}
	in.Expect("nil", "GET", "k")
}

//ci:race
func TestPassword(t *testing.T) {
	s := newSite(t, 1, locked(t))
	c := respconn.Dial(t, s.socks[0])
	c.Expect("-NOAUTH Authentication required.", "GET", "k")
	c.Expect("-WRONGPASS invalid username-password pair or user is disabled.", "AUTH", "wrong")
	c.Expect("-WRONGPASS invalid username-password pair or user is disabled.", "HELLO", "3", "AUTH", "other", "secret")
	c.Expect("OK", "AUTH", "secret")
	c.Expect("nil", "GET", "k")
	c.Expect("RESET", "RESET")
	c.Expect("-NOAUTH Authentication required.", "GET", "k")
	if got := c.Do("HELLO", "3", "AUTH", "default", "secret", "SETNAME", "me"); !strings.HasPrefix(got, "{server redis") {
		t.Errorf("HELLO = %s, want the server description", got)
	}
	c.Expect("me", "CLIENT", "GETNAME")
	stranger := respconn.Dial(t, s.socks[0])
	io.WriteString(stranger, "*1\r\n$20000\r\n")
	if got := stranger.Receive(); got != "-ERR Protocol error: unauthenticated bulk length" {
		t.Errorf("large request before AUTH = %s, want a bulk length error", got)
	}
}

func TestMaxClients(t *testing.T) {
	s := newSite(t, 1, withSetting("maxclients", "2"))
	a, b := respconn.Dial(t, s.socks[0]), respconn.Dial(t, s.socks[0])
	a.Expect("PONG", "PING")
	b.Expect("PONG", "PING")
	if got := respconn.Dial(t, s.socks[0]).Receive(); got != "-ERR max number of clients reached" {
		t.Errorf("third client got %q, want the maxclients error", got)
	}
	a.Expect("OK", "CONFIG", "SET", "maxclients", "3")
	respconn.Dial(t, s.socks[0]).Expect("PONG", "PING")
}

// A subscriber that does not read is disconnected when its messages exceed the output buffer limit.
//
//ci:race
func TestSlowSubscriber(t *testing.T) {
	s := newSite(t, 1, withSetting("client-output-buffer-limit", "pubsub 64kb 8mb 60"))
	slow, fast := s.client(0, "0"), s.client(0, "0")
	slow.Expect("[subscribe c #1]", "SUBSCRIBE", "c")
	message := strings.Repeat("x", 10_000)
	for i := 0; ; i++ {
		if fast.Do("PUBLISH", "c", message) == "#0" {
			break
		}
		if i > 10_000 {
			t.Fatal("the subscriber is still there after 100 MB")
		}
	}
	slow.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.Copy(io.Discard, slow); isTimeout(err) {
		t.Error("the connection is still open")
	}
}

func isTimeout(err error) bool {
	ne, ok := err.(net.Error)
	return ok && ne.Timeout()
}

// A protocol error closes the connection, and the rest of the pipeline is not executed.
func TestProtocolErrorsEndTheConnection(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	io.WriteString(c, "*1\r\n$4\r\nPING\r\n*1\r\n:\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n")
	if got, _ := io.ReadAll(c); string(got) != "+PONG\r\n-ERR Protocol error: expected '$', got ':'\r\n" {
		t.Errorf("replies = %q, want PONG and a protocol error", got)
	}
	s.client(0, "0").Expect("nil", "GET", "k")
}

func TestPipeline(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	var in, want strings.Builder
	for i := range 3000 {
		v := strings.Repeat("v", i%300)
		fmt.Fprintf(&in, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\nget k\r\n", len(v), v)
		fmt.Fprintf(&want, "+OK\r\n$%d\r\n%s\r\n", len(v), v)
	}
	go io.WriteString(c, in.String())
	got := make([]byte, want.Len())
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want.String() {
		t.Errorf("pipelined replies differ from the expected output (error %v, %d bytes)", err, len(got))
	}
}

func TestLargeValues(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "2")
	big := strings.Repeat("0123456789abcdef", 1<<20) // 16 MiB
	c.Expect("OK", "SET", "big", big)
	if got := c.Do("GET", "big"); got != big {
		t.Errorf("GET returned a different value of %d bytes, want the stored %d bytes", len(got), len(big))
	}
	c.Expect("-ERR string exceeds maximum allowed size (proto-max-bulk-len)", "SETRANGE", "big", "536870911", "xx")
	clustertest.ExpectError(c, "too large", "SETRANGE", "big", "67108863", "xx") // exceeds the limit of a replicated region
}

func TestRunEndsWithItsContext(t *testing.T) {
	s := newSite(t, 1)
	m, _ := keyspace.ParseMap("0=Loc")
	f, err := resp.New(resp.Config{Map: m, Open: databases.StoreOpener(node.OfNode(s.nodes[0]))})
	if err != nil {
		t.Fatal(err)
	}
	path := t.TempDir() + "/s"
	ln, err := resp.Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- f.Run(ctx, ln) }()
	c := respconn.Dial(t, path)
	c.Expect("PONG", "PING")
	if _, err := resp.Listen(path); err == nil {
		t.Error("Listen on a socket in use succeeded, want an error")
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if _, err := c.TryReceive(); err == nil {
		t.Error("the connection is still open after Run returned")
	}
}

// pipes is an in-memory net.Listener for synctest, whose clock cannot advance while a goroutine waits on a real
// socket.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	c, ok := <-p
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "pipe"} }

// Each pipelined request sees the state at the time it runs, not at the time it was read. Higher size limits apply
// after AUTH, and the clock has advanced after WAIT.
func TestPipelinedRequestsSeeCurrentState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := lateraltest.New(t, 1).Node(0)
		m, err := keyspace.ParseMap("0=R")
		if err != nil {
			t.Fatal(err)
		}
		c := resp.Config{Map: m, Open: databases.StoreOpener(node.OfNode(n))}
		locked(t)(&c)
		f, err := resp.New(c)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ln, done := make(pipes), make(chan error, 1)
		go func() { done <- f.Run(ctx, ln) }()
		ours, theirs := net.Pipe()
		ln <- theirs
		in := respconn.New(t, ours)
		large := strings.Repeat("x", 20000) // exceeds the 16 KiB limit for unauthenticated clients
		go fmt.Fprintf(ours, "AUTH secret\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20000\r\n%s\r\nPEXPIRE k 50\r\nSTRLEN k\r\nWAIT 1 100\r\nSTRLEN k\r\nNONE\r\nPING\r\nQUIT\r\nPING\r\n", large)
		var got []string
		for {
			s, err := in.TryReceive()
			if err != nil {
				break
			}
			got = append(got, s)
		}
		want := []string{"OK", "OK", "#1", "#20000", "#0", "#0", "-ERR unknown command 'NONE', with args beginning with: ", "PONG", "OK"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
