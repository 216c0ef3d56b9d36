// SPDX-License-Identifier: Apache-2.0

package keyspace_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/storage/collection"
	"lateral/internal/testutil/resptest"
)

const largeSize = 3 * collection.ManyChanges

// fill adds largeSize members to a collection. format turns each member's number into command arguments.
func fill(c *resptest.Client, command, format string) {
	var request strings.Builder
	request.WriteString(command)
	for i := range largeSize {
		fmt.Fprintf(&request, " "+format, i)
	}
	do(c, request.String())
}

// gated runs a request under the shared or exclusive command lock, as a connection would.
func gated(c *resptest.Client, exclusive bool, request string) string {
	if exclusive {
		c.Session.Lock()
		defer c.Session.Unlock()
	} else {
		c.Session.Share()
		defer c.Session.Release()
	}
	return do(c, request)
}

func allocated(f func()) (objects, bytes uint64) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.Mallocs - before.Mallocs, after.TotalAlloc - before.TotalAlloc
}

// metered wraps a Store, and counts the calls to Do and their allocations. Do runs under locks, so the allocations
// indicate how much work is done while other clients wait.
type metered struct {
	keyspace.Store
	writes, objects, bytes uint64
}

func (m *metered) Do(ctx context.Context, cmd cache.Command) (reply cache.Reply, err error) {
	objects, bytes := allocated(func() { reply, err = m.Store.Do(ctx, cmd) })
	m.writes++
	m.objects += objects
	m.bytes += bytes
	return reply, err
}

func newMeteredClient(t *testing.T) (*resptest.Client, *metered) {
	n, store := resptest.NewNode(t), new(metered)
	return resptest.NewClient(resptest.Keyspace(t, "0=Replicated", func(name string) keyspace.Backend {
		backend := n.Backend(name, true)
		store.Store, backend.Store = backend.Store, store
		return backend
	})), store
}

// A command that changes thousands of members must build the new collection before it locks the store. The test
// detects a violation by counting the allocations in Store.Do.
func TestLargeChangeIsStoredInOneShortStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store := newMeteredClient(t)
		fill(c, "ZADD z", "%[1]d m%[1]d")
		fill(c, "SADD s", "m%d")
		fill(c, "RPUSH l", "%d")
		do(c, "SET taken text EX 100")
		for _, step := range []struct {
			exclusive            bool
			request, check, want string
		}{
			{true, "COPY z y", "ZRANGE y 7 7 WITHSCORES", `["m7" "7"]`},
			{true, "RENAME y taken", "TTL taken", "-1"},
			{true, "COPY l k", "LINDEX k 7", `"7"`},
			{false, "ZREMRANGEBYRANK z 0 4999", "ZRANGE z 0 0", `["m5000"]`},
			{true, "RENAME z taken", "ZCARD taken", fmt.Sprint(largeSize - 5000)},
			{false, "ZPOPMIN taken 5000", "ZRANGE taken 0 0", `["m10000"]`},
			{false, "SPOP s 5000", "SCARD s", fmt.Sprint(largeSize - 5000)},
			{false, "LTRIM l 5000 5001", "LRANGE l 0 -1", `["5000" "5001"]`},
		} {
			store.writes, store.objects = 0, 0
			gated(c, step.exclusive, step.request)
			if store.writes == 0 || store.objects > 200 {
				t.Errorf("%s: %d writes allocated %d objects, want some writes and at most 200 objects", step.request, store.writes, store.objects)
			}
			if got := do(c, step.check); got != step.want {
				t.Errorf("%s: %s is %s, want %s", step.request, step.check, got, step.want)
			}
		}
	})
}

// removeAllBut shrinks the set s to left members. It calls meanwhile while the edit is computed outside the
// command lock.
func removeAllBut(c *resptest.Client, left int, meanwhile func()) error {
	c.Session.Share()
	defer c.Session.Release()
	return c.Session.Edit([]byte("s"), collection.Set, "spop", func(e *collection.Edit) error {
		e.RemoveRange(left, e.Len())
		if !c.Session.Sharing() {
			meanwhile()
		}
		return nil
	})
}

// The buffer for the replication record of a large COPY must be allocated before Store.Do, which blocks other
// clients.
func TestLogBufferOfALargeChangeIsPreallocated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store := newMeteredClient(t)
		fill(c, "SADD s", "%0200d")
		store.bytes = 0
		if reply := gated(c, true, "COPY s t"); reply != "1" || store.bytes > 100*largeSize {
			t.Errorf("COPY = %s and its write allocated %d bytes, want 1 and at most %d", reply, store.bytes, 100*largeSize)
		}
	})
}

func TestOthersDuringALargeEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, _ := newKeyspace(t, true)
		c, reader, writer := resptest.NewClient(k), resptest.NewClient(k), resptest.NewClient(k)
		fill(c, "SADD s", "m%d")
		var read string
		added := make(chan string, 1)
		err := removeAllBut(c, 10, func() {
			read = gated(reader, true, "SCARD s")
			go func() { added <- gated(writer, false, "SADD s new") }()
			synctest.Wait()
			if len(added) > 0 {
				t.Error("SADD did not wait for the large edit of the same key")
			}
		})
		if err != nil || read != fmt.Sprint(largeSize) {
			t.Fatalf("edit error = %v, SCARD during the edit = %q; want nil, %d", err, read, largeSize)
		}
		if reply, size := <-added, do(c, "SCARD s"); reply != "1" || size != "11" {
			t.Errorf("SADD = %s, SCARD = %s; want 1, 11", reply, size)
		}
	})
}

func TestLargeEditIsRepeatedAfterAnotherWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, _ := newKeyspace(t, true)
		c, other := resptest.NewClient(k), resptest.NewClient(k)
		fill(c, "SADD s", "m%d")
		err := removeAllBut(c, 10, func() {
			other.Session.Transaction().Run(true, func() { do(other, "SADD s a b c") }) // a transaction does not wait for the large edit
		})
		if size := do(c, "SCARD s"); err != nil || size != "10" {
			t.Errorf("edit error = %v, SCARD = %s; want nil, 10", err, size)
		}
	})
}

func TestPatchesDoNotCopyTheString(t *testing.T) {
	if borrow.Checked {
		t.Skip("this build copies what it lends")
	}
	synctest.Test(t, func(t *testing.T) {
		k, _ := newKeyspace(t, true)
		c := resptest.NewClient(k)
		const size = 1 << 20
		do(c, fmt.Sprintf("SETRANGE k %d x", size))
		do(c, "APPEND k x")
		for _, request := range []string{
			"SETBIT k 9 1", "GETBIT k 9", "APPEND k x", "STRLEN k", "SETRANGE k 5 x", "GETRANGE k 5 6",
			"BITFIELD k INCRBY u8 800 1", "BITFIELD_RO k GET u8 800", "BITCOUNT k 0 9", "BITPOS k 1",
			"EXISTS k", "TYPE k", "TTL k", "SETBIT k 9 0",
		} {
			var reply string
			if _, bytes := allocated(func() { reply = do(c, request) }); bytes > size/8 || strings.HasPrefix(reply, "-ERR") {
				t.Errorf("%s allocated %d bytes and replied %s, want no copy of the string and no error", request, bytes, reply)
			}
		}
	})
}

func TestUnsortedPageOfALongList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, _ := newKeyspace(t, true)
		c := resptest.NewClient(k)
		fill(c, "RPUSH l", "%d")
		for request, want := range map[string]string{
			"SORT l BY nosort LIMIT 1 2":      `["1" "2"]`,
			"SORT l BY nosort LIMIT 1 2 DESC": fmt.Sprintf(`["%d" "%d"]`, largeSize-2, largeSize-3),
			"SORT l BY nosort LIMIT 99999 2":  `[]`,
		} {
			var got string
			if _, bytes := allocated(func() { got = do(c, request) }); got != want || bytes > 8*largeSize {
				t.Errorf("%s: %s with %d bytes allocated, want %s", request, got, bytes, want)
			}
		}
	})
}
