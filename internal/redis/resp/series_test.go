// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"io"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/clustertest"
)

// Pipelined writes to one key, which the server may apply in place, give the same replies and
// replicated contents as the same commands run one at a time through EVAL.
func TestSeriesAsSingleCommands(t *testing.T) {
	s, rnd, number := newSite(t, 2), rand.New(rand.NewPCG(1, 2)), regexp.MustCompile("#")
	c, peer := s.client(0, "2"), s.client(1, "2")
	for _, kind := range []struct {
		fill, read string
		writes     []string
	}{
		{"HSET", "HMGET @ 0 1 2 3 4 5 6 7", []string{"HSET @ # #", "HMSET @ # x # ##", "HSET @ # # #", "HDEL @ # #", "HINCRBY @ # #", "SADD @ #"}},
		{"SADD", "SMISMEMBER @ 0 1 2 3 4 5 6 7", []string{"SADD @ #", "SREM @ # #", "ZPOPMIN @", "SPOP @ 0"}},
		{"ZADD", "ZRANGE @ 0 20 WITHSCORES", []string{"ZADD @ # #", "ZADD @ GT CH # #", "ZINCRBY @ #.5 #", "ZREM @ #", "ZPOPMIN @", "ZPOPMAX @ #"}},
		{"RPUSH", "LRANGE @ -20 -1", []string{"LPUSH @ #", "RPUSH @ # #", "LPOP @", "RPOP @ #"}},
		{"", "XRANGE @ - +", []string{"XADD @ ##-* a #", "XADD @ MAXLEN # 7#-* b #"}},
	} {
		for _, size := range []int{3, 1100} {
			if c.Do("DEL", "series", "single"); kind.fill != "" {
				fillCollection(c, kind.fill, "series", size)
				fillCollection(c, kind.fill, "single", size)
			}
			for range 25 {
				lines := number.ReplaceAllStringFunc(strings.Repeat(kind.writes[rnd.IntN(len(kind.writes))]+"\r\n", 1+rnd.IntN(9)),
					func(string) string { return strconv.Itoa(rnd.IntN(8)) })
				var want []string
				for line := range strings.Lines(strings.ReplaceAll(lines, "@", "single")) {
					want = append(want, c.Do(append([]string{"EVAL", "return redis.pcall(unpack(ARGV))", "0"}, strings.Fields(line)...)...))
				}
				io.WriteString(c, strings.ReplaceAll(lines, "@", "series"))
				for i := range want {
					if got := c.Receive(); got != want[i] {
						t.Fatalf("answer %d to %q is %s, want %s", i, lines, got, want[i])
					}
				}
			}
			want, read := c.Words(strings.ReplaceAll(kind.read, "@", "single")), strings.Fields(strings.ReplaceAll(kind.read, "@", "series"))
			c.Expect(want, read...)
			peer.Until(want, read...)
		}
	}
}

// A reader never sees a half-written value, although writes reuse the memory of the old value.
//
//ci:race
func TestNoValueIsReadHalfWritten(t *testing.T) {
	s := newSite(t, 2)
	c, wg := s.client(0, "2"), sync.WaitGroup{}
	fillCollection(c, "HSET", "large", 100)
	for node := range 2 {
		r := s.client(node, "2")
		r.Do("KEYS", "*") // moves the reader out of the writer's event loop
		wg.Go(func() {
			for range 200 {
				for _, read := range []string{"GET text", "HGET small f", "HGET large f"} {
					if got := r.Words(read); strings.Contains(got, "A") && strings.Contains(got, "B") {
						t.Errorf("%s = %s, want only A or only B", read, got)
					}
				}
			}
		})
	}
	pipelined(c, 3000, func(i int) string {
		return []string{"SET text ", "HMSET small f ", "HMSET large f "}[i%3] + strings.Repeat("AB"[i%2:][:1], 900) + "\r\n"
	}, c.Do("SET", "text", ""))
	wg.Wait()
}

//ci:race
func TestBlockedReadSeesEachWriteOfASeries(t *testing.T) {
	s := newSite(t, 1)
	writer, reader := s.client(0, "2"), s.client(0, "2")
	writer.Words("XADD x 1-1 f v")
	reader.Send("XREAD", "BLOCK", "0", "STREAMS", "x", "$")
	awaitBlocked(writer, 1)
	io.WriteString(writer, "XADD x MAXLEN 1 2-1 f v\r\nXADD x MAXLEN 1 3-1 f v\r\n")
	clustertest.ExpectReplies(reader, "[[x [[2-1 [f v]]]]]")
}
