// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/internal/transfer/rdb"
)

// keysIn reads an RDB file into a map from "database key" to the key's string value or concatenated member names.
func keysIn(t testing.TB, file io.Reader) map[string]string {
	t.Helper()
	keys := map[string]string{}
	for r := rdb.NewReader(file); ; {
		e, err := r.Next()
		if err == io.EOF {
			return keys
		}
		name := fmt.Sprint(e.Database, " ", e.Key)
		if _, twice := keys[name]; err != nil || twice {
			t.Fatalf("key %s is unreadable or duplicated (error: %v)", name, err)
		}
		keys[name] = e.Text
		for _, m := range e.Members {
			keys[name] += m.Name
		}
	}
}

func (s *site) snapshot(node int) map[string]string {
	c := respconn.Dial(s.T, s.socks[node])
	defer c.Close()
	c.Send("SYNC")
	head, _ := c.In.ReadString('\n')
	size, err := strconv.ParseInt(strings.TrimSpace(head[1:]), 10, 64)
	if err != nil {
		s.T.Fatalf("SYNC header = %q, want a length", head)
	}
	return keysIn(s.T, io.LimitReader(c.In, size))
}

// A snapshot must never contain half a transaction. While snapshots are taken, scripts add the same amount to two
// counters, which must therefore be equal in every snapshot.
//
//ci:race
func TestSnapshotHasWholeTransactions(t *testing.T) {
	t.Parallel()
	s := emptySite(t, "jcs.default.cacheattributes.Founders=2\njcs.region.X.cacheattributes.Mode=exact\n"+
		"jcs.region.A.cacheattributes.Mode=ordered\njcs.region.B.cacheattributes.Mode=ordered\n")
	for i := range 2 {
		s.add(i+1, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=A,b:*=B,1=X") })
	}
	for _, n := range s.nodes {
		if err := n.WaitComplete(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
	}
	var writers sync.WaitGroup
	stop := make(chan struct{})
	for _, db := range []string{"0", "1"} {
		c, other := s.client(0, db), map[string]string{"0": "b:out", "1": "out"}[db]
		c.Until("OK", "MSET", "in", "0", other, "0")
		writers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					c.Do("EVAL", "for i = 1, 50 do redis.call('INCR', KEYS[1]) end redis.call('INCRBY', KEYS[2], 50)", "2", "in", other)
				}
			}
		})
	}
	defer writers.Wait()
	defer close(stop)
	s.client(1, "1").Until("#2", "EXISTS", "in", "out")
	for i := range lab.Count(20, 1000) {
		keys := s.snapshot(i % 2)
		if len(keys) != 4 || keys["0 in"] != keys["0 b:out"] || keys["1 in"] != keys["1 out"] {
			t.Fatalf("snapshot of node %d = %v, want two pairs of equal counters", i%2, keys)
		}
	}
}

// A snapshot includes keys that were evicted to disk, and reflects disk writes and removals that are still queued.
// Only two keys fit in memory.
//
//ci:race
func TestSnapshotHasTheKeysOnDisk(t *testing.T) {
	t.Parallel()
	const disk = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache"
	for _, auxiliaries := range []string{"DC", "DC,LTCP"} {
		s := emptySite(t, "jcs.region.Dsk="+auxiliaries+"\njcs.region.Dsk.cacheattributes.MaxObjects=2\n"+
			"jcs.auxiliary.DC="+disk+"Factory\njcs.auxiliary.DC.attributes="+disk+"Attributes\n"+
			"jcs.auxiliary.DC.attributes.DiskPath="+t.TempDir()+"\n")
		s.add(1, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=Dsk") })
		c, want := s.client(0, "0"), map[string]string{}
		for i := range 120 {
			key := fmt.Sprint("k", i*7%23)
			switch {
			case i == 60:
				c.Do("FLUSHDB")
				clear(want)
			case i%5 == 0:
				c.Do("DEL", key)
				delete(want, "0 "+key)
			case i%3 == 0:
				c.Do("DEL", key)
				c.Do("RPUSH", key, "a", "b")
				want["0 "+key] = "ab"
			default:
				c.Do("SET", key, strconv.Itoa(i))
				want["0 "+key] = strconv.Itoa(i)
			}
			if i%4 == 0 {
				if got := s.snapshot(0); fmt.Sprint(got) != fmt.Sprint(want) {
					t.Fatalf("%s, step %d:\n got %v\nwant %v", auxiliaries, i, got, want)
				}
			}
		}
	}
}

func TestSave(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	c := s.client(0, "0")
	dir := strings.TrimSuffix(strings.TrimPrefix(c.Words("CONFIG GET dir"), "[dir "), "]")
	expectFile := func(saves int, want string) {
		t.Helper()
		lab.Eventually(t, time.Minute, func() error {
			if info := c.Words("INFO persistence"); !strings.Contains(info, fmt.Sprintf("rdb_saves:%d\r", saves)) {
				return fmt.Errorf("INFO does not count the save yet: %s", info)
			}
			return nil
		})
		f, err := os.Open(filepath.Join(dir, "dump.rdb"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		info, _ := f.Stat()
		files, _ := os.ReadDir(dir)
		if got := fmt.Sprint(keysIn(t, f)); got != want || info.Mode().Perm() != 0o600 || len(files) != 1 {
			t.Errorf("dump.rdb has %s and mode %v, directory has %v; want %s, 0600 and one file", got, info.Mode(), files, want)
		}
	}
	started := c.Words("LASTSAVE")
	clustertest.Dialogue(c, "SET k aaaa -> OK", "RPUSH l a -> #1", "SET odd: v -> OK", "SET gone v PXAT 1 -> OK", "SAVE -> OK")
	expectFile(1, "map[0 k:aaaa 0 l:a 0 odd::v]")
	// Writes that change values in place right after BGSAVE must not affect the snapshot.
	clustertest.Dialogue(c, "SET k bbbb -> OK", "RPUSH l b -> #2", "BGSAVE -> Background saving started", "SET k cccc -> OK", "LSET l 1 c -> OK", "DEL odd: -> #1")
	expectFile(2, "map[0 k:bbbb 0 l:ab 0 odd::v]")
	clustertest.Dialogue(c, "MULTI -> OK", "BGSAVE -> QUEUED", "BGSAVE -> QUEUED", "DEL l -> QUEUED",
		"EXEC -> [Background saving scheduled -ERR Background save already in progress #1]")
	expectFile(3, "map[0 k:cccc]")

	saved := c.Words("LASTSAVE")
	if info := c.Words("INFO persistence"); saved < started || !strings.Contains(info, "rdb_last_save_time:"+saved[1:]) {
		t.Errorf("LASTSAVE was %s, and is %s: %s", started, saved, info)
	}

	os.RemoveAll(dir)
	os.WriteFile(dir, nil, 0o600)
	clustertest.Dialogue(c, "SAVE -> -ERR open", "BGSAVE now -> -ERR syntax", "PING -> PONG")
	if info := c.Words("INFO persistence"); !strings.Contains(info, "rdb_last_bgsave_status:err") {
		t.Errorf("INFO after a failed SAVE = %s, want rdb_last_bgsave_status:err", info)
	}
	clustertest.Dialogue(c, "REPLCONF listening-port 1 -> -ERR Redis replicas cannot connect", "SYNC -> -ERR Redis replicas cannot connect")
}

func TestMigrate(t *testing.T) {
	t.Parallel()
	from, to := newSite(t, 1), newSite(t, 1)
	a, b := from.client(0, "2"), to.client(0, "0")
	migrate := func(addr string) string { return "MIGRATE " + strings.Replace(addr, ":", " ", 1) }
	there := migrate(to.ports[0])
	clustertest.Dialogue(b, "SET taken old -> OK")
	clustertest.Dialogue(a, "SET k v EX 1000 -> OK", "RPUSH l a b -> #2", "SET taken new -> OK",
		there+" none 0 60000 -> NOKEY", there+" k 0 60000 -> OK", there+" l 0 60000 COPY -> OK", "EXISTS k l -> #1",
		there+" taken 0 60000 -> -ERR Target instance replied with error: BUSYKEY", "GET taken -> new",
		there+" taken 77 60000 -> -ERR Target instance replied with error: ERR DB index",
		there+" taken 0 60000 KEYS l -> -ERR When using MIGRATE KEYS", there+" taken 0 60000 AUTH -> -ERR syntax",
		migrate(from.ports[0])+" taken 2 60000 REPLACE -> -ERR the key has too many concurrent writes", "GET taken -> new",
		"EVAL return_redis.call('MIGRATE','',1,'k',0,1) 0 -> -ERR")
	a.Expect("OK", append(strings.Fields(there), "", "0", "60000", "REPLACE", "KEYS", "none", "taken", "l")...)
	clustertest.Dialogue(a, "DBSIZE -> #0")
	clustertest.Dialogue(b, "GET k -> v", "EXPIRE k 1 NX -> #0", "LRANGE l 0 -1 -> [a b]", "GET taken -> new")

	// MIGRATE must not send client-supplied bytes to a server that speaks another protocol.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	received := make(chan string, 1)
	go func() {
		conn, _ := ln.Accept()
		defer conn.Close()
		in := bufio.NewReader(conn)
		in.Peek(1)
		io.WriteString(conn, "220 mail\r\n")
		all, _ := io.ReadAll(in)
		received <- string(all)
	}()
	clustertest.Dialogue(a, "SET k v -> OK", migrate(ln.Addr().String())+" k 0 60000 AUTH chosen -> -IOERR", "GET k -> v")
	if got := <-received; got != "*1\r\n$4\r\nPING\r\n" {
		t.Errorf("the non-Redis server received %q, want only PING", got)
	}
}
