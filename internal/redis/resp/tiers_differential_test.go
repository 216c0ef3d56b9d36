// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// tierShapes are request templates that exercise flushes, TTLs and transactions. To keep replies
// independent of timing, a TTL either outlasts the test or is 1 ms, and the test then waits for the
// key to expire on both servers.
const tierShapes = `EXPIRE $K 100000|EXPIRE $K 200000 XX|EXPIRE $K 300000 NX|PERSIST $K|PEXPIRE $K 1|SET $K $M EX 100000|SET $K $M KEEPTTL
DEL $K $K|INCR count|APPEND b1 $M|HSET $H $M $M|HDEL $H $M $M|HGETALL $H|MSET w_a $I w_b $I o_b $M|GETDEL $K|SET $K $M NX
RENAME $K $K|COPY $K $K REPLACE|SADD $S $M|SPOP $S 100|RPUSH $L $M|LPOP $L 100|FLUSHDB|MULTI|MULTI`

// remoteTiers lists the JCS auxiliaries to test: a backing Redis server (VC), without and with
// replication to peers (LTCP).
var remoteTiers = []string{"VC", "LTCP,VC"}

// A database backed by a disk or a remote Redis server replies as Redis does, although only two of
// its keys fit in memory.
//
//ci:smoke
func TestTiersAsRedis(t *testing.T) {
	for i, tier := range slices.Concat(diskTiers, remoteTiers) {
		t.Run(tier, func(t *testing.T) {
			t.Parallel()
			theirs, server := respconn.Dial(t, redis(t)), ""
			if strings.Contains(tier, "VC") {
				server = redistest.Start(t).Addr()
			}
			s := tieredSite(t, tier, 2, server)
			s.awaitTiers()
			for seed := range lab.Count(1, 20) {
				run := tierRun{t: t, theirs: theirs, ours: s.client(0, "0"), random: rand.New(rand.NewPCG(uint64(seed), uint64(i)))}
				run.compare(3000)
			}
		})
	}
}

// EXPIRE on a deleted and recreated key must take effect in a database backed by a remote Redis
// server. Merging the new key with the deletion stored on that server can invalidate the value that
// EXPIRE has just read.
func TestTTLReachesTheRemoteTier(t *testing.T) {
	s := tieredSite(t, "VC", 2, redistest.Start(t).Addr())
	s.awaitTiers()
	c, random := s.client(0, "0"), rand.New(rand.NewPCG(1, 1))
	writes := splitShapes("HSET k f v|SADD k m|RPUSH k m|ZADD k 1 m|XADD k * f v")
	between := splitShapes("MSET a 1 b 1 c 1|EXISTS k|PING")
	for round := range 1000 {
		for _, line := range []string{"DEL k", writes[round%len(writes)], "EXPIRE k 100000"} {
			c.Words(line)
			c.Words(between[random.IntN(len(between))])
		}
		if ttl := c.Do("TTL", "k"); strings.HasPrefix(ttl, "#-") {
			t.Fatalf("round %d: TTL = %s, want a positive value", round, ttl)
		}
	}
}

// awaitTiers waits until every node is connected to its backing Redis server.
func (s *site) awaitTiers() {
	lab.Eventually(s.T, time.Minute, func() error {
		for _, n := range s.nodes {
			for _, r := range n.Status().Regions {
				if len(r.Remotes) > 0 && !r.Remotes[0].Works {
					return errors.New(r.Remotes[0].Why)
				}
			}
		}
		return nil
	})
}

// A tierRun sends the same random requests to Redis and to Lateral.
type tierRun struct {
	t            *testing.T
	theirs, ours *respconn.Conn
	random       *rand.Rand
	sent         []string
}

func (r *tierRun) compare(requests int) {
	common, all := splitShapes(tierShapes), []string(nil)
	for _, name := range slices.Sorted(maps.Keys(typeShapes)) {
		all = append(all, splitShapes(typeShapes[name])...)
	}
	r.both("FLUSHDB")
	for range requests {
		args := r.draw(all)
		if r.random.IntN(2) == 0 {
			args = r.draw(common)
		}
		switch args[0] {
		case "SCAN": // keys held only by the backing server cannot be listed
		case "ZSCAN": // its order depends on Redis's encoding
		case "SPOP":
			if len(args) > 2 { // without a count, the popped member is random
				r.both(args...)
			}
		case "FLUSHDB":
			r.compareTTLs()
			if r.random.IntN(4) == 0 {
				r.both(args...)
			}
		case "MULTI":
			r.transaction(common)
		case "PEXPIRE":
			r.both(args...)
			r.theirs.Until("#0", "EXISTS", args[1])
			r.ours.Until("#0", "EXISTS", args[1])
		default:
			r.both(args...)
		}
	}
}

func (r *tierRun) draw(shapes []string) []string {
	args := strings.Fields(shapes[r.random.IntN(len(shapes))])
	for i, word := range args {
		if choices := choicesOf(typeWords[word]); typeWords[word] != "" {
			args[i] = choices[r.random.IntN(len(choices))]
		}
	}
	return args
}

func (r *tierRun) both(args ...string) {
	r.check(args, withoutBlocking(r.theirs, args), withoutBlocking(r.ours, args))
}

func (r *tierRun) check(args []string, theirs, ours string) {
	r.sent = append(r.sent, strings.Join(args, " ")+" → "+ours)
	if !alike(args, theirs, ours) && !inExec(args, theirs, ours) {
		last := strings.Join(r.sent[max(len(r.sent)-80, 0):], "\n")
		r.t.Fatalf("%s\nrequest %d, %q:\nRedis says   %s\nlateral says %s", last, len(r.sent), args, theirs, ours)
	}
}

func (r *tierRun) transaction(shapes []string) {
	r.both("MULTI")
	for range 5 {
		if args := r.draw(shapes); args[0] != "MULTI" && args[0] != "PEXPIRE" && args[0] != "FLUSHDB" {
			r.both(args...)
		}
	}
	r.both("EXEC")
}

// compareTTLs compares the TTLs of the keys to within 10,000 s.
func (r *tierRun) compareTTLs() {
	rounded := func(c *respconn.Conn, key string) string {
		var ttl int
		fmt.Sscanf(c.Do("TTL", key), "#%d", &ttl)
		if ttl > 5000 {
			return fmt.Sprint((ttl+5000)/10000, "0000 s")
		}
		return fmt.Sprint(min(ttl, 0))
	}
	for key := range strings.FieldsSeq(typeWords["$K"]) {
		r.check([]string{"lifetime", key}, rounded(r.theirs, key), rounded(r.ours, key))
	}
}

// Two nodes that are connected only through a backing Redis server converge after adding and
// removing different members of the same collections.
//
//ci:smoke
func TestRemoteTierMergesAsRedis(t *testing.T) {
	for _, tier := range remoteTiers {
		t.Run(tier, func(t *testing.T) {
			t.Parallel()
			theirs, server := respconn.Dial(t, redis(t)), redistest.Start(t).Addr()
			var nodes []*respconn.Conn
			for range 2 {
				s := tieredSite(t, tier, 100, server)
				s.awaitTiers()
				nodes = append(nodes, s.client(0, "0"))
			}
			for round := range 100 {
				for i, c := range nodes {
					add := "SADD s %[1]d-%[2]d|HSET h %[1]d-%[2]d v|ZADD z 1 %[1]d-%[2]d|RPUSH l %[1]d-%[2]d"
					lines := splitShapes(fmt.Sprintf(add, i, round))
					if round%3 == 2 {
						lines = splitShapes(fmt.Sprintf("SREM s %[1]d-%[2]d|HDEL h %[1]d-%[2]d|ZREM z %[1]d-%[2]d|LREM l 1 %[1]d-%[2]d", i, round-1))
					}
					for _, line := range lines {
						theirs.Words(line)
						c.Words(line)
					}
				}
			}
			for _, read := range splitShapes("SORT s ALPHA|HLEN h|ZRANGE z 0 -1|SORT l ALPHA") {
				for _, c := range nodes {
					c.Until(theirs.Words(read), strings.Fields(read)...)
				}
			}
		})
	}
}
