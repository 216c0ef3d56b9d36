// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
)

// TTLs set before and after the wall clock is set back expire on time.
func TestClockSetBack(t *testing.T) {
	for _, back := range []time.Duration{time.Minute, 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			c := newServices(t)
			var set atomic.Int64 // by how much the machine's clock is set back
			c.now = func(string) func() time.Time {
				return func() time.Time { return time.Now().Add(-time.Duration(set.Load())) }
			}
			n := c.own(1)
			lock := func(key string) {
				t.Helper()
				a := cache.DefaultAttributes
				a.Eternal, a.MaxLife = false, 3*time.Second
				if _, err := n.Do(t.Context(), cache.Command{Op: cache.Put, Region: "Rep", Key: key, Value: cache.Value{Bytes: "v"}, Attr: &a}); err != nil {
					t.Fatal(err)
				}
			}
			lock("before")
			time.Sleep(time.Second)
			set.Store(int64(back))
			time.Sleep(time.Second)
			lock("after")
			c.expect("1", "Rep", "before", "v")
			time.Sleep(1100 * time.Millisecond)
			c.expect("1", "Rep", "before", "")
			c.expect("1", "Rep", "after", "v")
			time.Sleep(2 * time.Second)
			c.expect("1", "Rep", "after", "")
			st, err := databases.OpenStore(node.OfNode(n), "Rep")
			if err != nil {
				t.Fatal(err)
			}
			if ahead := time.Duration(st.Ahead()) * time.Millisecond; ahead > back || ahead < back-time.Second {
				t.Errorf("Ahead() = %v, want about the size of the clock step", ahead)
			}
			set.Store(0)
			if st.Ahead() != 0 || st.Now() != time.Now().UnixMilli() {
				t.Errorf("ahead by %d ms of the right time", st.Ahead())
			}
			c.close()
		})
	}
}

// After a fast clock is corrected, a lone node's time stays ahead until a peer confirms the
// correction.
func TestPeerConfirmsClockCorrection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		var ahead atomic.Int64
		ahead.Store(int64(time.Minute))
		c.now = func(name string) func() time.Time {
			return func() time.Time {
				if name == "1" {
					return time.Now().Add(time.Duration(ahead.Load()))
				}
				return time.Now()
			}
		}
		n := c.own(1)
		time.Sleep(time.Second)
		ahead.Store(0)
		st, err := databases.OpenStore(node.OfNode(n), "Rep")
		if err != nil {
			t.Fatal(err)
		}
		if st.Ahead() == 0 {
			t.Error("the node's time went backwards before a peer confirmed the correction")
		}
		c.own(2)
		c.until(10*time.Second, "the clock is corrected", func() bool { return st.Ahead() == 0 })
		c.within(2*time.Minute, 2)
		c.close()
	})
}
