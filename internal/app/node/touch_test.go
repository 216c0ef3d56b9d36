// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// idle returns ccf lines that make Rep a session region with an idle timeout and a TTL, in seconds.
func idle(maxIdle, maxLife int) []string {
	const attr = "jcs.region.Rep.elementattributes"
	return []string{sessionRegion, attr + "=org.apache.jcs.engine.ElementAttributes", attr + ".IsEternal=false",
		fmt.Sprint(attr, ".IdleTime=", maxIdle), fmt.Sprint(attr, ".MaxLifeSeconds=", maxLife)}
}

func (c *services) sessionNodes(n int, lines ...string) {
	c.T.Helper()
	for i := 1; i <= n; i++ {
		c.own(i, lines...)
	}
	c.within(2*time.Second, n)
	for _, node := range c.nodes { // the mesh is complete before the nodes have finished loading
		if err := node.WaitReady(c.T.Context()); err != nil {
			c.T.Fatal(err)
		}
	}
}

// here reports whether a node holds key in Rep, without querying peers or resetting the idle time.
func (c *services) here(name, key string) bool {
	return len(do(c, name, cache.Command{Op: cache.Keys, Region: "Rep", Pattern: key}).Keys) == 1
}

// Using a session on one node resets its idle time on all nodes, but does not extend its absolute TTL.
func TestTouchIsReplicated(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(3, idle(80, 500)...)
		r := c.in("2", "Rep")
		for _, key := range []string{"used", "touched", "idle"} {
			if err := r.PutAcks(c.T.Context(), key, "v", 2); err != nil {
				c.T.Fatal(err)
			}
		}
		for range 49 {
			time.Sleep(10 * time.Second)
			c.expect("2", "Rep", "used", "v")
			if ok, err := r.Touch(c.T.Context(), "touched"); !ok || err != nil {
				c.T.Fatalf("Touch = %v, %v, want true", ok, err)
			}
		}
		for _, name := range []string{"1", "2", "3"} {
			if !c.here(name, "used") || !c.here(name, "touched") || c.here(name, "idle") {
				c.T.Errorf("%s: used %v, touched %v, idle %v", name, c.here(name, "used"), c.here(name, "touched"), c.here(name, "idle"))
			}
		}
		time.Sleep(11 * time.Second)
		for _, name := range []string{"1", "2", "3"} {
			c.expect(name, "Rep", "used", "")
		}
		if ok, err := r.Touch(c.T.Context(), "touched"); ok || err != nil {
			c.T.Errorf("Touch of an expired key = %v, %v, want false", ok, err)
		}
	})
}

// Reads do not flood the mesh: 10,000 reads of 100 sessions send a few small frames and log no change.
func TestTouchTraffic(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(2, idle(80, 1000)...)
		for i := range 100 {
			c.put("1", "Rep", fmt.Sprint("s", i), "v")
		}
		measure := func(gets int) (frames int64, bytes uint64) {
			in, sent := c.counters("2")["frames_in"], c.Net.Traffic(hostAddr(1), hostAddr(2)).Bytes
			for range 100 {
				for i := range gets {
					c.expect("1", "Rep", fmt.Sprint("s", i), "v")
				}
				time.Sleep(800 * time.Millisecond)
			}
			return c.counters("2")["frames_in"] - in, c.Net.Traffic(hostAddr(1), hostAddr(2)).Bytes - sent
		}
		log := c.nodes["1"].Status().Endpoints[0].Log.Next
		frames, bytes := measure(100)
		quiet, silence := measure(0)
		c.T.Logf("10,000 gets: %d frames, %d bytes more than none", frames-quiet, bytes-silence)
		told := c.counters("2")["touches_in"]
		if told < 7*100 || told > 9*100 {
			c.T.Errorf("%d touches of 100 sessions in one idle time, want about 8 each", told)
		}
		if frames-quiet > 30 || bytes-silence > 10_000 {
			c.T.Errorf("%d frames, %d bytes, want at most 30 and 10000", frames-quiet, bytes-silence)
		}
		if next := c.nodes["1"].Status().Endpoints[0].Log.Next; next != log {
			c.T.Errorf("reads logged %d changes, want 0", next-log)
		}
	})
}

// A touch that arrives after a removal does not recreate the element.
func TestTouchBringsNothingBack(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(3, idle(8, 1000)...)
		ctx := context.Background()
		for _, key := range []string{"out", "gone", "kept"} {
			if err := c.in("1", "Rep").PutAcks(ctx, key, "v", 2); err != nil {
				c.T.Fatal(err)
			}
		}
		do(c, "3", cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Region: "Rep", Key: "gone"})
		time.Sleep(2 * time.Second)
		c.slow(500*time.Millisecond, 2, 1, 3)
		c.slow(100*time.Millisecond, 1, 2)
		before := c.counters("1")["touches_in"]
		for _, key := range []string{"out", "gone", "kept"} {
			c.expect("2", "Rep", key, "v") // the touch reaches the peers about 600 ms later
		}
		c.remove("1", "Rep", "out")
		c.until(2*time.Second, "touched", func() bool { return c.counters("1")["touches_in"] == before+3 })
		for _, name := range []string{"1", "2", "3"} {
			if c.here(name, "out") || !c.here(name, "kept") {
				c.T.Errorf("%s: out %v, kept %v", name, c.here(name, "out"), c.here(name, "kept"))
			}
		}
		if c.here("3", "gone") {
			c.T.Error("a touch recreated a removed element")
		}
		if d1, d2 := c.region("1", "Rep").Digest, c.region("2", "Rep").Digest; d1 != d2 {
			c.T.Error("touches count in the digest")
		}
	})
}
