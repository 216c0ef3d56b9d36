// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"strings"
	"testing"
	"time"
)

// pageCluster starts the four services of Open-Xchange's page, with unchanged files.
func (c *services) pageCluster() {
	c.T.Helper()
	for _, name := range []string{"1/groupware", "1/admindaemon", "2/groupware", "2/admindaemon"} {
		c.start(name)
	}
	c.wait(4)
	c.ready()
}

// delayHosts delays the traffic between hosts 1 and 2 in both directions.
func (c *services) delayHosts(d time.Duration) {
	c.slow(d, 1, 2)
	c.slow(d, 2, 1)
}

// With the page's files, a login, a logout and an invalidation are visible on every node when they return.
func TestNextRequestSeesTheWrite(t *testing.T) {
	inBubble(t, func(c *services) {
		c.pageCluster()
		c.delayHosts(20 * time.Millisecond)
		for _, session := range []string{"anna", "anna, logged in"} {
			c.put("1/groupware", "SessionCache", "s", session)
			c.expect("2/groupware", "SessionCache", "s", session)
		}
		c.remove("1/groupware", "SessionCache", "s")
		c.expect("2/groupware", "SessionCache", "s", "")

		for _, invalidate := range []func(){
			func() { c.remove("1/admindaemon", "User", "3") },
			func() { c.put("1/admindaemon", "undeclared", "3", "new") }, // IssueRemoveOnPut
		} {
			c.local("2/groupware", "User", "3", "old")
			c.local("2/groupware", "undeclared", "3", "old")
			time.Sleep(time.Second)
			invalidate()
			if c.get("2/groupware", "User", "3")+c.get("2/groupware", "undeclared", "3") != "old" {
				t.Error("after the invalidation of one of two keys, the peer does not hold exactly the other")
			}
		}
	})
}

// One line in jcs.default makes all regions behave as in JCS, although they have class lines.
func TestAcksZeroWaitsForNoPeer(t *testing.T) {
	inBubble(t, func(c *services) {
		c.edit = func(_, text string) string {
			return strings.Replace(text, "jcs.default=LTCP", "jcs.default=LTCP\njcs.default.cacheattributes.Acks=0", 1)
		}
		c.pageCluster()
		c.delayHosts(20 * time.Millisecond)
		began := time.Now()
		c.put("1/groupware", "SessionCache", "s", "anna")
		c.remove("1/groupware", "User", "3")
		if took := time.Since(began); took != 0 {
			t.Errorf("a put and a removal took %v, want no wait", took)
		}
	})
}

// A slow peer delays one invalidation. It then bypasses its memory until it has caught up, while the other
// nodes keep using theirs.
func TestSlowPeerBypassesInvalidatedRegions(t *testing.T) {
	inBubble(t, func(c *services) {
		c.pageCluster()
		for _, name := range []string{"1/groupware", "2/groupware"} {
			c.local(name, "User", "kept", "v")
		}
		c.delayHosts(600 * time.Millisecond)
		began := time.Now()
		for range 20 {
			c.remove("1/admindaemon", "User", "other")
		}
		if took := time.Since(began); took > 300*time.Millisecond {
			t.Errorf("20 removals took %v, want one AckTimeout", took)
		}
		time.Sleep(time.Second)
		c.local("2/groupware", "User", "3", "old")
		c.remove("1/admindaemon", "User", "3")
		c.expect("2/groupware", "User", "3", "")
		c.expect("1/groupware", "User", "kept", "v")
		c.delayHosts(0)
		c.until(5*time.Second, "the peer reads its memory again", func() bool { return c.get("2/groupware", "User", "kept") == "v" })
	})
}

// In a partition, writes continue after one AckTimeout, and no node reads the memory of an invalidated region
// once it has noticed that a link is down.
func TestPartitionBypassesInvalidatedRegions(t *testing.T) {
	inBubble(t, func(c *services) {
		c.pageCluster()
		c.local("2/groupware", "User", "3", "old")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		began := time.Now()
		for range 20 {
			c.remove("1/groupware", "User", "3")
			c.put("1/groupware", "SessionCache", "s", "anna")
		}
		if took := time.Since(began); took > 600*time.Millisecond {
			t.Errorf("the writes took %v, want one AckTimeout for each of two endpoints", took)
		}
		c.until(6*time.Second, "memory is bypassed after LinkTimeout", func() bool { return c.get("2/groupware", "User", "3") == "" })
		c.expect("1/groupware", "SessionCache", "s", "anna")
	})
}

// slow sets the one-way network delay from one host to others.
func (c *services) slow(d time.Duration, from int, to ...int) {
	for _, n := range to {
		c.Net.SetDelay(hostAddr(from), hostAddr(n), d)
	}
}
