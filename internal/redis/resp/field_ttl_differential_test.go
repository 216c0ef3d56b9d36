// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"flag"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// fieldWords lists the values for each placeholder in fieldShapes. Expiry times are in the past or the distant
// future, so that replies do not depend on the clock.
var fieldWords = map[string]string{
	"$H": "h1 h1 h1 h2 h2 big text", "$F": "a a b b c 7", "$V": "1 2 x", "$N": "1 2 2 2 2 2 3 0 x",
	"$S": "4000000000 4000000001 4000000002 1 -1 x 99999999999999", "$MS": "4000000000000 4000000000001 4000000001000 0",
	"$IF": "NX XX GT LT", "$FIF": "FNX FXX", "$ANY": "FIELDS FIELDS FIELDS 1 2 a EX PXAT 0 GT LT FNX KEEPTTL PERSIST",
}

const fieldShapes = `HEXPIREAT $H $S FIELDS $N $F $F|HEXPIREAT $H $S $IF FIELDS 2 $F $F|HPEXPIREAT $H $MS $IF FIELDS 1 $F|HPEXPIREAT $H $MS FIELDS 1 $F $IF
HEXPIRE $H 0 $IF FIELDS 1 $F|HPEXPIRE $H 0 FIELDS $N $F $F|HPEXPIREAT $H $MS $IF $IF FIELDS 1 $F|HPERSIST $H FIELDS $N $F $F
HEXPIRETIME $H FIELDS $N $F $F|HPEXPIRETIME $H FIELDS 4 a b c 7|HTTL $H FIELDS 1 none|HPTTL $H FIELDS $N none none
HSETEX $H PXAT $MS FIELDS 2 $F $V $F $V|HSETEX $H $FIF EXAT $S FIELDS $N $F $V $F $V|HSETEX $H KEEPTTL FIELDS 1 $F $V|HSETEX $H FIELDS 1 $F $V $FIF
HGETEX $H PXAT $MS FIELDS $N $F $F|HGETEX $H PERSIST FIELDS 1 $F|HGETEX $H FIELDS 1 $F|HGETEX $H EX 0 FIELDS 1 $F|HGETDEL $H FIELDS $N $F $F
HPEXPIREAT $H $MS $ANY $ANY $ANY $ANY|HGETDEL $H $ANY $ANY $ANY|HGETEX none $ANY $ANY $ANY $ANY|HSETEX text $ANY $ANY $ANY $ANY
HSET $H $F $V|HSETNX $H $F $V|HINCRBY $H $F 1|HINCRBYFLOAT $H $F 0.5|HDEL $H $F|HLEN $H|HGETALL $H|EXISTS $H|COPY $H h2 REPLACE|RENAME h2 h1`

// Random commands on hash field TTLs get the same replies as from Redis 8. If the region is replicated, the second
// node must end up with the same fields and expiry times.
func TestFieldTTLsAsRedis(t *testing.T) {
	theirs := respconn.Dial(t, redistest.Redis8.Start(t).Addr())
	if flag.Lookup("rapid.seed").Value.String() == "0" {
		flag.Set("rapid.seed", "1")
		defer flag.Set("rapid.seed", "0")
	}
	pair, exact := newSite(t, 2), exactSite(t, 2, "0=X,2=X")
	t.Run("local", fieldsAsRedis(theirs, pair.client(0, "0"), nil))
	t.Run("replicated", fieldsAsRedis(theirs, pair.client(0, "3"), pair.client(1, "3")))
	t.Run("exact", fieldsAsRedis(theirs, exact.client(0, "0"), exact.client(1, "0")))
}

func fieldsAsRedis(theirs, ours, peer *respconn.Conn) func(*testing.T) {
	setUp := "FLUSHDB|SET text v|HSET h1 a 1 b 2|HSET big"
	for i := range 70 {
		setUp += " " + wide(1, i%10) + strings.Repeat("0", i/10) + " 1"
	}
	return rapid.MakeCheck(func(t *rapid.T) {
		compare := func(c *respconn.Conn, args []string) {
			if a, b := theirs.Do(args...), c.Do(args...); !alike(args, a, b) {
				t.Fatalf("%q:\nRedis says   %s\nlateral says %s", args, a, b)
			}
		}
		for _, line := range splitShapes(setUp) {
			compare(ours, strings.Fields(line))
		}
		for range rapid.IntRange(1, 40).Draw(t, "requests") {
			args := strings.Fields(rapid.SampledFrom(splitShapes(fieldShapes)).Draw(t, "command"))
			for i, word := range args {
				if choices := fieldWords[word]; choices != "" {
					args[i] = rapid.SampledFrom(strings.Fields(choices)).Draw(t, word)
				}
			}
			compare(ours, args)
		}
		for key := range strings.FieldsSeq("h1 h2 big") {
			for _, c := range []*respconn.Conn{ours, peer} {
				if c != nil {
					compare(c, []string{"HGETALL", key})
					compare(c, strings.Fields("HPEXPIRETIME "+key+" FIELDS 4 a b c 7"))
				}
			}
		}
	})
}
