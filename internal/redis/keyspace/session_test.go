// SPDX-License-Identifier: Apache-2.0

package keyspace_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/storage/collection"
	"lateral/internal/testutil/resptest"
)

// counted wraps a Store and counts the calls to Get, Do and Put. Direct memory access bypasses these methods.
type counted struct {
	keyspace.Store
	accesses *int
}

func (c counted) Get(now int64, key string) (cache.Element, bool) {
	*c.accesses++
	return c.Store.Get(now, key)
}

func (c counted) Do(ctx context.Context, cmd cache.Command) (cache.Reply, error) {
	*c.accesses++
	return c.Store.Do(ctx, cmd)
}

func (c counted) Put(ctx context.Context, whole string, keyLen int, attr *cache.Attributes, caller uint64, more bool) error {
	*c.accesses++
	return c.Store.Put(ctx, whole, keyLen, attr, caller, more)
}

func newKeyspace(t *testing.T, inPlace bool) (k *keyspace.Keyspace, general *int) {
	return newKeyspaceOf(t, "Replicated", inPlace)
}

func newKeyspaceOf(t *testing.T, region string, inPlace bool) (k *keyspace.Keyspace, general *int) {
	n, general := resptest.NewNode(t), new(int)
	return resptest.Keyspace(t, "0="+region, func(name string) keyspace.Backend {
		backend := n.Backend(name, inPlace)
		backend.Store = counted{backend.Store, general}
		return backend
	}), general
}

func do(c *resptest.Client, request string) string { return c.Do(resptest.Words(request)) }

func TestPathOfAnAccess(t *testing.T) {
	for _, region := range []string{"Replicated", "Local"} {
		k, general := newKeyspaceOf(t, region, true)
		c, isDatabase := resptest.NewClient(k), region == "Local"
		do(c, "SADD s a")
		for _, step := range []struct {
			request string
			inPlace bool
		}{
			{"SET k 1", true},
			{"GET k", true},
			{"GET absent", true},
			{"INCR k", isDatabase},
			{"SADD s b", isDatabase},
			{"SISMEMBER s b", true},
			{"INCR absent", isDatabase},
			{"SET s text", isDatabase},
			{"EXPIRE s 100", isDatabase},
			{"DEL s", isDatabase},
		} {
			*general = 0
			reply := do(c, step.request)
			if inPlace := *general == 0; inPlace != step.inPlace || strings.HasPrefix(reply, "-") {
				t.Errorf("%s in %s: in place = %t, reply %s; want %t and no error", step.request, region, inPlace, reply, step.inPlace)
			}
		}
	}
}

func TestUpdateStartsAgainAfterAnotherWrite(t *testing.T) {
	k, _ := newKeyspace(t, true)
	c, other := resptest.NewClient(k), resptest.NewClient(k)
	var seen []string
	appendX := func(disturbances int) error {
		return c.Session.Update([]byte("k"), func(old keyspace.Value) (keyspace.Change, error) {
			text, _ := old.Text()
			seen = append(seen, text)
			if len(seen) <= disturbances {
				do(other, "INCR k")
			}
			return old.Rewrite(text+"x", "append")
		})
	}
	err := appendX(2)
	if got := strings.Join(seen, ",") + " " + do(c, "GETDEL k"); err != nil || got != `,1,2 "2x"` {
		t.Errorf("values seen and result = %s, %v; want three attempts and 2x", got, err)
	}
	seen = nil
	err = appendX(keyspace.MaxTries)
	if !errors.Is(err, keyspace.ErrBusy) {
		t.Errorf("Update under constant contention = %v, want ErrBusy", err)
	}
}

// In race builds, a string passed to a read callback is overwritten when the callback returns, which exposes callers
// that retain it. The stored value must stay intact.
func TestLentStringsAreRevoked(t *testing.T) {
	if !borrow.Checked {
		t.Skip("needs the race detector")
	}
	for _, inPlace := range []bool{true, false} {
		k, _ := newKeyspace(t, inPlace)
		c := resptest.NewClient(k)
		do(c, "SET k value")
		do(c, "HSET h f value")
		var text, field string
		c.Session.ReadText([]byte("k"), func(lent string) { text = lent })
		c.Session.Field([]byte("h"), []byte("f"), func(lent string) { field = lent })
		if poison := strings.Repeat("\xdb", len("value")); text != poison || field != poison {
			t.Errorf("in place %t: retained strings = %q and %q, want poison bytes", inPlace, text, field)
		}
		if got := do(c, "GET k") + do(c, "HGET h f"); got != `"value""value"` {
			t.Errorf("in place %t: stored values = %s, want them unchanged", inPlace, got)
		}
	}
}

func TestSeriesStopsAtARequestThatItCannotRun(t *testing.T) {
	k, _ := newKeyspaceOf(t, "Local", true)
	c := resptest.NewClient(k)
	do(c, "RPUSH l a b "+strings.Repeat("c", 2*collection.MaxMutable)+" d") // the third item is too large to be popped as part of a batch
	var last error
	done := c.Session.RunSeries([]byte("l"), 5, nil, func(int) bool {
		last = c.Session.Edit([]byte("l"), collection.List, "lpop", func(e *collection.Edit) error {
			e.RemoveAt(0)
			return nil
		})
		return true
	})
	if left := do(c, "LLEN l"); done != 2 || last != keyspace.ErrDeclined || left != "2" {
		t.Errorf("RunSeries = %d, last error %v, LLEN %s; want 2, ErrDeclined, 2", done, last, left)
	}
}

func TestBlockedReadsAreServedInOrder(t *testing.T) {
	k, _ := newKeyspace(t, true)
	var blocked []*resptest.Client
	var waiters []*keyspace.Waiter
	for range 3 {
		c, args := resptest.NewClient(k), resptest.Words("BLPOP q 0")
		c.Run(c.Table.LookupValid(args), &c.Out, args)
		blocked, waiters = append(blocked, c), append(waiters, c.Session.TakeWaiter())
	}
	writer := resptest.NewClient(k)
	do(writer, "RPUSH q a b")
	writer.Session.ServeWaiters()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for i, want := range []string{`["q" "a"]`, `["q" "b"]`, ""} {
		served := waiters[i].Wait(ctx)
		reply, err := blocked[i].Session.Resume(waiters[i])
		if got := resptest.Show(reply); got != want || served != (want != "") || err != nil {
			t.Errorf("client %d: served = %t, reply %q, %v; want %q", i, served, got, err, want)
		}
	}
	do(writer, "RPUSH q c")
	writer.Session.ServeWaiters()
	if got := do(writer, "LLEN q"); got != "1" {
		t.Errorf("LLEN = %s, want 1: a canceled BLPOP must not take the item", got)
	}
}
