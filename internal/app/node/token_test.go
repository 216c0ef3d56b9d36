// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
)

// behind starts three nodes with k and p:k set to "old", then delays traffic from node 1 to node 2 by
// 500 ms.
func behind(c *services, lines ...string) {
	c.T.Helper()
	c.sessionNodes(3, lines...)
	for _, key := range []string{"k", "p:k"} {
		if err := c.in("1", "Rep").PutAcks(c.T.Context(), key, "old", 2); err != nil {
			c.T.Fatal(err)
		}
	}
	c.slow(500*time.Millisecond, 1, 2)
}

// On a lagging node, Get sees a recent put if it carries the read-your-writes token from PutToken, and returns the
// old value otherwise.
func TestTokenOfPut(t *testing.T) {
	inBubble(t, func(c *services) {
		behind(c, sessionRegion)
		far := c.in("2", "Rep")
		token, err := c.in("1", "Rep").PutToken(c.T.Context(), "k", "new")
		if err != nil || len(token) != 23 {
			c.T.Fatalf("PutToken = %q, %v, want 23 characters", token, err)
		}
		if v, _, _ := far.Get(c.T.Context(), "k"); v != "old" {
			c.T.Fatalf("Get without a token = %q, want old", v)
		}
		ctx := lateral.WithToken(c.T.Context(), token)
		if v, ok, err := far.Get(ctx, "k"); v != "new" || !ok || err != nil {
			c.T.Errorf("Get with the token = %q, %v, %v, want new", v, ok, err)
		}
		if v, _, _ := far.Get(c.T.Context(), "k"); v != "new" {
			c.T.Errorf("Get after the fetch = %q, want new", v)
		}
		began := time.Now()
		if v, _, err := far.Get(ctx, "k"); v != "new" || err != nil || time.Since(began) != 0 {
			c.T.Errorf("second Get with the token = %q, %v after %v, want new immediately", v, err, time.Since(began))
		}
		if _, err := c.in("3", "Rep").PutToken(c.T.Context(), "k", "newer"); err != nil {
			c.T.Fatal(err)
		}
		time.Sleep(time.Millisecond)
		if v, _, err := far.Get(ctx, "k"); v != "newer" || err != nil {
			c.T.Errorf("Get with an older token = %q, %v, want newer", v, err)
		}
	})
}

// A value that is fetched from a peer to satisfy a read-your-writes token replaces the node's older value.
func TestTokenIsKept(t *testing.T) {
	inBubble(t, func(c *services) {
		unseen(c, newer, sessionRegion)
		new := do(c, "4", cache.Command{Op: cache.Get, Region: "Rep", Key: "k"}).Element
		c.expect("3", "Rep", "k", "old")
		rep := do(c, "3", cache.Command{Op: cache.Get, Region: "Rep", Key: "k", Token: cache.Token{Stamp: new.Stamp}})
		if rep.Element.Value.Bytes != "new" {
			c.T.Errorf("Get with the token = %+v, want new", rep)
		}
		c.expect("3", "Rep", "k", "new")
	})
}

// The read-your-writes token of a key or prefix removal makes a lagging node report a miss.
func TestTokenOfRemoval(t *testing.T) {
	for _, key := range []string{"k", "p:k"} {
		inBubble(t, func(c *services) {
			behind(c, sessionRegion)
			var token string
			var err error
			if key == "k" {
				token, err = c.in("1", "Rep").RemoveToken(c.T.Context(), key)
			} else {
				token = cache.Token{Stamp: do(c, "1", cache.Command{Op: cache.RemovePrefix, Region: "Rep", Key: "p:"}).Stamp, Removed: true}.String()
			}
			if err != nil {
				c.T.Fatal(err)
			}
			c.expect("2", "Rep", key, "old")
			began := time.Now()
			rep, err := c.nodes["2"].Do(lateral.WithToken(c.T.Context(), token), cache.Command{Op: cache.Get, Region: "Rep", Key: key})
			if rep.Found || err != nil || time.Since(began) > time.Second {
				c.T.Errorf("Get of %s = %+v, %v after %v, want a miss within 1s", key, rep, err, time.Since(began))
			}
			// With the token from RemoveToken, Get reports a miss and no error even if no node has a tombstone for
			// the key.
			rep, err = c.nodes["2"].Do(lateral.WithToken(c.T.Context(), token), cache.Command{Op: cache.Get, Region: "Rep", Key: "forgotten"})
			if rep.Found || err != nil {
				c.T.Errorf("forgotten: %+v, %v", rep, err)
			}
		})
	}
}

// The read-your-writes token of a lost write gives ErrNotCurrent until the write would have expired. A malformed
// token gives ErrToken.
func TestTokenOfLostWrite(t *testing.T) {
	inBubble(t, func(c *services) {
		behind(c, idle(600, 3600)...)
		c.slow(500*time.Millisecond, 1, 2, 3)
		get := func(token string) (v string, ok bool, err error) {
			return c.in("2", "Rep").Get(lateral.WithToken(context.Background(), token), "k")
		}
		token, err := c.in("1", "Rep").PutToken(c.T.Context(), "k", "lost")
		if !errors.Is(err, cache.ErrNotReplicated) {
			c.T.Fatal(err)
		}
		c.slow(0, 1, 2, 3)
		c.kill("1")
		c.until(time.Second, "the crash is detected", func() bool {
			return len(c.nodes["2"].Status().Endpoints[0].Links) == 1 && len(c.nodes["3"].Status().Endpoints[0].Links) == 1
		})
		if v, ok, err := get(token); ok || v != "" || !errors.Is(err, cache.ErrNotCurrent) {
			c.T.Errorf("Get of a lost write = %q, %v, %v, want ErrNotCurrent", v, ok, err)
		}
		c.expect("2", "Rep", "k", "old")
		for _, bad := range []string{"x", token + "A", token[1:]} {
			if v, ok, err := get(bad); ok || v != "" || !errors.Is(err, cache.ErrToken) {
				c.T.Errorf("token %q: %q, %v, %v, want ErrToken", bad, v, ok, err)
			}
		}
		if v, ok, err := get(""); v != "old" || !ok || err != nil {
			c.T.Errorf("no token: %q, %v, %v", v, ok, err)
		}
		time.Sleep(11 * time.Minute)
		if _, ok, err := get(token); ok || err != nil {
			c.T.Errorf("Get after the TTL = %v, %v, want a miss", ok, err)
		}
	})
}

// If a key was removed and its tombstone purged, the read-your-writes token of the earlier put gives a miss and no
// error.
func TestTokenOfForgottenRemoval(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i, sessionRegion)
		}
		c.within(time.Second, 3)
		token, err := c.in("1", "Rep").PutToken(c.T.Context(), "k", "v")
		if err != nil {
			c.T.Fatal(err)
		}
		time.Sleep(settle) // order the removal after the put
		c.remove("2", "Rep", "k")
		c.until(10*time.Second, "tombstones are purged", func() bool {
			return c.region("1", "Rep").Tombstones+c.region("2", "Rep").Tombstones+c.region("3", "Rep").Tombstones == 0
		})
		if _, found, err := c.in("3", "Rep").Get(lateral.WithToken(c.T.Context(), token), "k"); found || err != nil {
			c.T.Errorf("Get with the token = %v, %v, want a miss", found, err)
		}
	})
}
