// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"lateral/internal/testutil/respconn"
)

// A twin pairs a connection to Redis with a connection to a Lateral host.
type twin struct{ theirs, ours *respconn.Conn }

func (c twin) compare(t *rapid.T, args ...string) {
	a, b := c.theirs.Do(args...), c.ours.Do(args...)
	if !alike(args, a, b) && !inExec(args, a, b) {
		t.Fatalf("%q:\nRedis says   %s\nlateral says %s", args, a, b)
	}
}

// compareMessages sends a request to both servers, and compares the replies and any pub/sub messages that precede
// them.
func (c twin) compareMessages(t *rapid.T, args ...string) {
	read := func(conn *respconn.Conn) (all []string) {
		for reply := conn.Do(args...); ; reply = conn.Receive() {
			all = append(all, reply)
			if !strings.Contains(reply, "message ") {
				return all
			}
		}
	}
	if a, b := read(c.theirs), read(c.ours); !slices.Equal(a, b) {
		t.Fatalf("%q:\nRedis sends   %q\nlateral sends %q", args, a, b)
	}
}

const publishingScript = "return{redis.call('publish','x',redis.call('incr','n')),redis.call('pubsub','numsub','x')}"

var (
	subscriberRequests = strings.Split("SUBSCRIBE x|SUBSCRIBE 1|UNSUBSCRIBE x|PSUBSCRIBE ?|PUNSUBSCRIBE ?|SSUBSCRIBE x|SUNSUBSCRIBE x", "|")
	publisherRequests  = []string{"PUBLISH x a", "PUBLISH 1 b", "SPUBLISH x c", "PUBSUB NUMSUB x 1", "PUBSUB NUMPAT", "PUBSUB SHARDCHANNELS",
		"MULTI|PUBLISH x d|INCR n|PUBLISH 1 e|PUBSUB NUMSUB x|EXEC", "MULTI|PUBLISH x f|EXEC", "SCRIPT LOAD " + publishingScript,
		"EVAL " + publishingScript + " 0", fmt.Sprintf("EVALSHA %x 0", sha1.Sum([]byte(publishingScript)))}
)

// A cluster replies like a single Redis when each request goes to a random host: the primary, a replica, or a light
// host, which only caches keys.
func TestAnyHostAnswersAsRedisDoes(t *testing.T) {
	real, s := redis(t), siteWithLight(t)
	var clients, subscribers []twin
	for host := range 3 {
		clients = append(clients, twin{respconn.Dial(t, real), s.client(host, "0")})
		subscribers = append(subscribers, twin{respconn.Dial(t, real), s.client(host, "0")})
	}
	rapid.Check(t, func(t *rapid.T) {
		host := func() int { return rapid.IntRange(0, 2).Draw(t, "host") }
		for _, c := range slices.Concat(clients, subscribers) {
			c.compareMessages(t, "RESET")
		}
		clients[0].compare(t, "FLUSHDB")
		clients[1].compare(t, "SCRIPT", "FLUSH")
		for range rapid.IntRange(1, 40).Draw(t, "rounds") {
			args := request(t)
			comparesClocks := args[0] == "EXPIRE" && len(args) > 3
			if !comparesClocks && !slices.Contains([]string{"MULTI", "WATCH", "WAIT"}, args[0]) {
				clients[host()].compare(t, args...)
			}
			subscribers[host()].compareMessages(t, strings.Fields(rapid.SampledFrom(subscriberRequests).Draw(t, "subscriber"))...)
			publisher := clients[host()]
			for line := range strings.SplitSeq(rapid.SampledFrom(publisherRequests).Draw(t, "publisher"), "|") {
				publisher.compare(t, strings.Fields(line)...)
			}
		}
		theirs := scanAll(func() *respconn.Conn { return clients[0].theirs }, "SCAN C COUNT 1")
		ours := scanAll(func() *respconn.Conn { return clients[host()].ours }, "SCAN C COUNT 1")
		if !slices.Equal(theirs, ours) {
			t.Fatalf("a scan finds %q, and in Redis %q", ours, theirs)
		}
	})
}
