// SPDX-License-Identifier: Apache-2.0

package keyspace_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/resptest"
)

// In these requests % stands for a number from 0 to 3.
var randomRequests = strings.Split("SET t% %|SET t% % EX 1%|SET t% % KEEPTTL|INCR t%|APPEND t% %|GETDEL t%|RENAME t% t%|EXPIRE t% 2%|PERSIST t%|"+
	"RPUSH l% % %|LPUSH l% %|LPOP l% %|LMOVE l% l% LEFT RIGHT|LINSERT l% BEFORE % x|LREM l% 0 %|LSET l% 0 y|RENAME l% l%|EXPIRE l% 1%|"+
	"HSET h% f% %|HDEL h% f%|HINCRBY h% f% 1|HEXPIRE h% 1% FIELDS 1 f%|HPERSIST h% FIELDS 1 f%|COPY h% h% REPLACE|EXPIRE h% 1%|PERSIST h%|DEL h%|"+
	"ZADD z% % m%|ZINCRBY z% 1 m%|ZPOPMIN z%|ZUNIONSTORE z% 2 z% z%|EXPIRE z% 1%|SADD s% %|SMOVE s% s% %|SREM s% %|"+
	"XADD x% MAXLEN 3 * f %|XGROUP CREATE x% g 0|XREADGROUP GROUP g c% COUNT 1 STREAMS x% >|RENAME x% x%|"+
	"SET l% %|DEL l% z%|KEYS *|SCAN 0 COUNT 1000 TYPE list", "|")

func sortedWords(reply string) string {
	return strings.Join(slices.Sorted(strings.FieldsSeq(strings.NewReplacer("[", "", "]", "").Replace(reply))), " ")
}

func everything(c *resptest.Client) (replies []string) {
	for _, read := range []string{"GET t%", "LRANGE l% 0 -1", "HMGET h% f0 f1 f2 f3", "HPTTL h% FIELDS 4 f0 f1 f2 f3", "ZRANGE z% 0 -1 WITHSCORES",
		"SMEMBERS s%", "XRANGE x% - +", "XPENDING x% g", "PTTL t%", "PTTL l%", "PTTL h%", "PTTL z%"} {
		for i := range 4 {
			replies = append(replies, c.Do(resptest.Words(strings.Replace(read, "%", fmt.Sprint(i), 1))))
		}
	}
	return append(replies, c.Do(resptest.Words("DBSIZE")))
}

func TestTransactionEqualsItsCommands(t *testing.T) {
	for seed, region := range []string{"Local", "Replicated"} {
		synctest.Test(t, func(t *testing.T) {
			open := func() *resptest.Client {
				n := resptest.NewNode(t)
				return resptest.NewClient(resptest.Keyspace(t, "0="+region, func(name string) keyspace.Backend { return n.Backend(name, true) }))
			}
			alone, together := open(), open()
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			both := func(request string) {
				for strings.Contains(request, "%") {
					request = strings.Replace(request, "%", fmt.Sprint(random.IntN(4)), 1)
				}
				want, got := alone.Do(resptest.Words(request)), together.Do(resptest.Words(request))
				if sortedWords(got) != sortedWords(want) {
					t.Errorf("%s in %s: got %s, want %s", request, region, got, want)
				}
			}
			compare := func(when string) {
				if want, got := everything(alone), everything(together); !slices.Equal(got, want) {
					t.Errorf("%s the commit in %s:\ngot  %q\nwant %q", when, region, got, want)
				}
			}
			for round := 0; round < lab.Count(60, 300) && !t.Failed(); round++ {
				time.Sleep(time.Second)
				err := together.Session.Transaction().Run(false, func() {
					for range random.IntN(120) {
						both(randomRequests[random.IntN(len(randomRequests))])
						if random.IntN(1000) == 0 {
							both("FLUSHDB")
						}
					}
					compare("before")
				})
				if err != nil {
					t.Error(err)
				}
				compare("after")
			}
		})
	}
}

func BenchmarkTransaction(b *testing.B) {
	n := resptest.NewNode(b)
	c := resptest.NewClient(resptest.Keyspace(b, "0=Local", func(name string) keyspace.Backend { return n.Backend(name, true) }))
	var requests [][][]byte
	for _, request := range []string{"INCR n", "EXPIRE n 100", "RPUSH l job", "LPOP l", "HSET h f 1", "ZINCRBY z 1 m5"} {
		requests = append(requests, resptest.Words(request))
	}
	for i := range 10_000 {
		c.Do(resptest.Words("RPUSH l job"))
		c.Do(resptest.Words(fmt.Sprint("ZADD z 1 m", i)))
	}
	b.ReportAllocs()
	for b.Loop() {
		c.Out.Truncate(0)
		c.Session.Transaction().Run(true, func() {
			for _, args := range requests {
				c.Run(c.Table.Lookup(args[0]), &c.Out, args)
			}
		})
	}
}
