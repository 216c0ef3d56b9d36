// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// typeWords maps each placeholder in the request templates to its possible values. Most key
// placeholders also include a key of the wrong type.
var typeWords = map[string]string{
	"$S": "s1 s1 s2 s2 s3 z1", "$Z": "z1 z1 z1 z2 z2 z3 s1", "$L": "l1 l1 l1 l2 l3 s1", "$X": "x1 x1 x1 x2 l1", "$H": "h1 h1 h2", "$B": "b1 b1 b2 l1",
	"$K": "s1 z1 l1 x1 h1 b1 none", "$M": "a b c d e 1 2 10 ''", "$N": "0 1 2 3 -1 -2 -3 9 -9 100 x '' 4294967296", "$I": "0 1 2 3 -1 -2 -9 9 17",
	"$F": "0 1 2 2.5 -1.25 1e3 inf -inf 7 nan 0x1F", "$R": "0 1 (1 2.5 (2.5 -inf +inf +inf (inf x", "$LEX": "- + [a (a [c (d [ x",
	"$END": "LEFT RIGHT left UP", "$MM": "MIN MAX", "$OPT": "NX XX GT LT CH INCR", "$AGG": "SUM MIN MAX", "$ID": "1 2-1 3 3-5 9 0",
	"$UNIT": "BYTE BIT", "$BIT": "0 1 1 2", "$OP": "AND OR XOR NOT", "$T": "u1 u4 i4 u8 i8 i16 u63 i64", "$AT": "0 3 #1 17",
	"$OVER": "WRAP SAT FAIL", "$V": "0 1 -1 7 200 -200 70000 4611686018427387904 -4611686018427387904",
	"$P": "p1 p1 p2 p3 b1 l1", "$G": "g1 g1 g1 g2 l1", "$LON": "13.4 -0.1 2.35 179.5 -179.5 0 181 x", "$LAT": "52.5 51.5 48.85 -33.9 66.6 80 86",
	"$FAR": "0 1 400 1000 7000 50000 -1 x", "$LENGTH": "m km km KM mi ft yd", "$ORDER": "ASC DESC", "$WITH": "WITHCOORD WITHDIST WITHHASH",
	"$IF": "NX XX CH", "$LIFE": "EX PX EXAT", "$TIME": "4000000000 4000000000 0 x",
	"$NEWOP": "DIFF DIFF1 ANDOR ONE one NOT x", "$C": "c1 c1 c1 c2 b1 l1", "$SIDE": "LBOUND UBOUND", "$FLAG": "SATURATE SATURATE ENX PERSIST",
	"$BOUND": "0 1 -1 5 -5 20 9223372036854775807 -9223372036854775808 9223372036854775800 1.5",
}

var typeShapes = map[string]string{
	"sets": `SADD $S $M $M $M|SADD $S $M|SREM $S $M $M|SCARD $S|SMEMBERS $S|SISMEMBER $S $M|SMISMEMBER $S $M $M|SRANDMEMBER $S 100|SPOP $S 100|SPOP $S 0|SPOP $S -1|SPOP none
SMOVE $S $S $M|SSCAN $S 0 COUNT 100|SSCAN $S 0 COUNT 100 MATCH 1*|SSCAN $S 0 COUNT 100 MATCH $M|SUNION $S $S|SINTER $S $S|SDIFF $S $S $S|SUNIONSTORE $S $S $S|SINTERSTORE $S $S $S|SDIFFSTORE $S $S $S|SINTERCARD 2 $S $S LIMIT $N|SINTERCARD $N $S`,
	"sorted sets": `ZADD $Z $F $M $F $M|ZADD $Z $OPT $F $M|ZADD $Z $OPT $OPT $F $M|ZADD $Z $OPT $F $M $F $M|ZINCRBY $Z $F $M|ZREM $Z $M $M|ZCARD $Z|ZSCORE $Z $M|ZMSCORE $Z $M $M|ZRANK $Z $M|ZREVRANK $Z $M|ZCOUNT $Z $R $R
ZRANGE $Z $N $N WITHSCORES|ZRANGE $Z $N $N REV|ZRANGE $Z $R $R BYSCORE LIMIT $N $N|ZRANGE $Z $R $R BYSCORE REV LIMIT $I $I|ZRANGE $Z 0 1 LIMIT 0 $I|ZREVRANGE $Z $N $N|ZRANGEBYSCORE $Z $R $R WITHSCORES|ZREVRANGEBYSCORE $Z $R $R|ZRANGESTORE $Z $Z $I $I
ZREMRANGEBYRANK $Z $N $N|ZREMRANGEBYSCORE $Z $R $R|ZPOPMIN $Z|ZPOPMAX $Z $N|ZMPOP 2 $Z $Z $MM COUNT $N|BZPOPMIN $Z $Z 1|BZPOPMAX $Z $N|BZMPOP 1 2 $Z $Z $MM|ZRANDMEMBER $Z 100 WITHSCORES|ZSCAN $Z 0|ZSCAN $Z 0 MATCH $M
ZUNION 2 $Z $Z WEIGHTS 2 0.5 AGGREGATE $AGG WITHSCORES|ZINTER 2 $Z $Z AGGREGATE $AGG WITHSCORES|ZDIFF 2 $Z $Z WITHSCORES|ZUNIONSTORE $Z $N $Z $Z|ZINTERSTORE $Z 2 $Z $Z WEIGHTS 1 2|ZDIFFSTORE $Z 2 $Z $Z|ZINTERCARD 2 $Z $Z LIMIT $N
ZADD lex 0 $M 0 $M|ZLEXCOUNT lex $LEX $LEX|ZRANGEBYLEX lex $LEX $LEX LIMIT $I $I|ZREVRANGEBYLEX lex $LEX $LEX|ZREMRANGEBYLEX lex $LEX $LEX|ZRANGE lex $LEX $LEX BYLEX WITHSCORES`,
	"lists": `LPUSH $L $M $M|RPUSH $L $M $M $M|LPUSHX $L $M|RPUSHX $L $M|LPOP $L|RPOP $L $N|LMPOP $N $L $L $END|LMPOP 2 $L $L $END COUNT $N|LMOVE $L $L $END $END|RPOPLPUSH $L $L|BLPOP $L $L 1|BRPOP $L $N|BLMPOP 1 1 $L $END COUNT 2
BLMOVE $L $L $END $END 1|BRPOPLPUSH $L $L 1|LLEN $L|LRANGE $L $N $N|LRANGE $L 0 -1|LINDEX $L $N|LPOS $L $M|LPOS $L $M RANK $N COUNT $N|LPOS $L $M RANK $I MAXLEN $N|LSET $L $I $M|LSET $L x $M|LINSERT $L BEFORE $M $M|LINSERT $L AFTER $M $M|LREM $L $N $M|LTRIM $L $N $N`,
	"bitmaps": `SETBIT $B $N $BIT|GETBIT $B $N|GET $B|BITCOUNT $B|BITCOUNT b1 $I $I|BITCOUNT b1 $I $I $UNIT|BITPOS $B $BIT|BITPOS $B $BIT $I|BITPOS $B $BIT $I $I $UNIT|BITOP $OP b2 $B|BITOP $OP b2 $B $B
BITFIELD $B OVERFLOW $OVER SET $T $AT $V GET $T $AT|BITFIELD $B OVERFLOW $OVER INCRBY $T $AT $V|BITFIELD_RO $B GET $T $AT|BITFIELD $B GET u64 0|BITFIELD_RO $B SET u1 0 1`,
	"lcs": `APPEND $B $M|APPEND $B $END|APPEND $B $OPT|LCS $B $B|LCS b1 b2 LEN|LCS b1 b2 IDX|LCS b2 b1 IDX MINMATCHLEN $N WITHMATCHLEN|LCS b1 b2 LEN IDX|LCS b1 b2 $M`,
	"streams": `XADD $X 9-1-* f v|XRANGE $X - (0-0|XADD $X $ID f $M|XADD $X 9-* f $M g $M|XADD $X NOMKSTREAM MAXLEN $N 9-* f $M|XADD $X MINID $ID 9-* f $M|XTRIM $X MAXLEN = $N|XTRIM $X MINID $ID|XDEL $X $ID $ID|XLEN $X|XRANGE $X - +|XRANGE $X $ID $ID COUNT $N
XREVRANGE $X + (2-1 COUNT $I|XREAD COUNT $N STREAMS $X $X $ID $ID|XREAD STREAMS $X $|TYPE $X`,
	"HyperLogLog": `PFADD $P|PFADD $P $M|PFADD $P $M $V $OPT|PFCOUNT $P|PFCOUNT $P $P|PFMERGE $P|PFMERGE $P $P $P|GETRANGE $P 16 -1|DEL $P|EXPIRE $P 1000|PERSIST $P`,
	// To keep replies deterministic, searches that can return several places sort them, and no two
	// places are equally far from a centre.
	"places": `GEOADD $G $LON 52.5 a|GEOADD $G $IF 9.99 $LAT b|GEOADD $G $IF $IF $LON 41.9 c -74 $LAT d|ZSCORE $G $M|ZREM $G $M|GEOPOS $G $M $M|GEOHASH $G $M $M|GEODIST $G $M $M|GEODIST $G a b $LENGTH
GEOSEARCH $G FROMLONLAT $LON $LAT BYRADIUS $FAR $LENGTH $ORDER $WITH|GEOSEARCH $G FROMMEMBER $M BYBOX $FAR $FAR km COUNT $N $WITH $WITH|GEOSEARCH $G FROMLONLAT $LON $LAT BYBOX $FAR $FAR $LENGTH $ORDER
GEOSEARCHSTORE $G $G FROMMEMBER $M BYRADIUS $FAR km|GEOSEARCHSTORE far $G FROMLONLAT $LON $LAT BYBOX $FAR $FAR km COUNT $N STOREDIST|ZRANGE far 0 -1|GEOSEARCH $G $WITH $ORDER $M $M $M
GEORADIUS $G $LON $LAT $FAR $LENGTH $ORDER COUNT $N $WITH|GEORADIUS $G $LON $LAT $FAR km STORE $G|GEORADIUS_RO $G $LON $LAT $FAR km $ORDER|GEORADIUSBYMEMBER $G $M $FAR $LENGTH STOREDIST far|GEORADIUSBYMEMBER_RO $G $M $FAR mi $ORDER $WITH`,
	"keys": `COPY $K $K|COPY $K $K REPLACE|MOVE $K x|RENAME $K $K|RENAMENX $K $K|TYPE $K|DEL $K|SET $K $M|EXPIRE $K 1000|PERSIST $K|EXPIRE $K 2000 NX|EXISTS $K|SCAN 0 COUNT 100 TYPE zset|OBJECT REFCOUNT lex|OBJECT NOSUCH $K|MEMORY USAGE nosuch SAMPLES $N|MEMORY USAGE
SADD $K $M|SPOP $K 100|RPUSH $K $M|LPOP $K 100|ZADD $K 1 $M|HSET $K $M $M|HDEL $K $M|HLEN $K|HGET $K $M|HGETALL $K|HINCRBY $K $M 1|LRANGE $K 0 -1
SORT $K|SORT $K ALPHA DESC LIMIT $I $I|SORT_RO $K BY w_* GET # GET o_*->f|SORT $K ALPHA GET w_* STORE $K`,
}

// choicesOf splits the choices for a placeholder. Two single quotes are the empty string.
func choicesOf(words string) []string { return strings.Split(strings.ReplaceAll(words, "''", ""), " ") }

func splitShapes(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == '|' || r == '\n' })
}

// Random commands on all data types get the same replies as from Redis. In the replicated database,
// a second node must end up with the same data.
//
//ci:smoke
func TestTypesAsRedis(t *testing.T) {
	typesAsRedis(t, respconn.Dial(t, redis(t)), newSite(t, 2), "0", "2")
}

//ci:smoke
func TestExactTypesAsRedis(t *testing.T) {
	typesAsRedis(t, respconn.Dial(t, redis(t)), exactSite(t, 2, "0=X,2=X"), "0")
}

// A replica that forwards its writes to the primary replies as Redis does.
func TestOrderedTypesAsRedis(t *testing.T) {
	typesAsRedis(t, respconn.Dial(t, redis(t)), siteOnReplica(t), "0")
}

// An out-of-sync node that forwards both reads and writes replies as Redis does.
//
//ci:smoke
func TestRelayedTypesAsRedis(t *testing.T) {
	s := mappedOrderedSite(t, "0=O,1=X")
	s.swap()
	leaveOrder(t, s.nodes[0])
	lab.Eventually(t, time.Minute, func() error {
		if !clustertest.OrderOf(s.nodes[0]).Reads.Relays() {
			return errors.New("the node has its lease")
		}
		return nil
	})
	typesAsRedis(t, respconn.Dial(t, redis(t)), s, "0")
	if !clustertest.OrderOf(s.nodes[0]).Reads.Relays() {
		t.Error("the node stopped forwarding reads during the test")
	}
}

// A light host, which caches some keys and forwards other requests, replies as Redis does.
//
//ci:smoke
func TestLightTypesAsRedis(t *testing.T) {
	theirs, s := respconn.Dial(t, redis(t)), siteWithLight(t)
	s.nodes[0], s.nodes[2], s.socks[0], s.socks[2] = s.nodes[2], s.nodes[0], s.socks[2], s.socks[0]
	typesAsRedis(t, theirs, s, "0")
	if st := s.nodes[0].Status().Order.Light; st.LocalReads == 0 {
		t.Errorf("light status = %+v, want some local reads", st)
	}
}

// siteWithLight starts two hosts that store all keys, and a light host that only caches keys.
func siteWithLight(t *testing.T) *site {
	s := emptySite(t, "jcs.region.O.cacheattributes.Mode=ordered\n")
	mapped := func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=O") }
	for i := range 3 {
		if i == 2 {
			s.more += "jcs.auxiliary.LTCP.attributes.Light=true\n"
		}
		s.add(i+1, mapped)
		s.started = true
		s.client(i, "0").Until("#0", "DEL", "ready")
	}
	lab.Eventually(t, time.Minute, func() error {
		if !s.nodes[2].Status().Order.Light.Leased || clustertest.OrderOf(s.nodes[0]).Replicas() != 1 {
			return errors.New("a node has no lease")
		}
		return nil
	})
	return s
}

func siteOnReplica(t *testing.T) *site {
	s := orderedSite(t)
	s.swap()
	return s
}

// conditionalShapes are request templates for conditional writes that Redis 7 lacks.
var conditionalShapes = map[string]string{
	"conditions": `SET $B $M|SET $B $M IFEQ $M|SET $B $M IFEQ $M GET|SET $B $M IFEQ $M $LIFE $TIME|SET $B $M KEEPTTL IFEQ $M|SET $B $M $IF IFEQ $M|DELIFEQ $B $M|DELIFEQ b1 lateral|MGET b1 b2|PERSIST $B
MSETEX 1 $B $M|MSETEX 2 $B $M $B $M $IF|MSETEX 2 $B $M $B $M $LIFE $TIME|MSETEX 1 $B $M $LIFE $TIME $IF|MSETEX 2 $B $M $B $M $IF KEEPTTL|MSETEX 1 $B $M KEEPTTL EX 1000`,
}

func TestConditionsAsValkey(t *testing.T) {
	theirs := respconn.Dial(t, redistest.Valkey9.Start(t).Addr())
	shapesAsRedis(t, conditionalShapes, theirs, newSite(t, 2), "0", "2")
	shapesAsRedis(t, conditionalShapes, theirs, siteOnReplica(t), "0")
	shapesAsRedis(t, conditionalShapes, theirs, exactSite(t, 2, "0=X,2=X"), "0")
}

func typesAsRedis(t *testing.T, theirs *respconn.Conn, s *site, databases ...string) {
	shapesAsRedis(t, typeShapes, theirs, s, databases...)
}

func shapesAsRedis(t *testing.T, shapesByType map[string]string, theirs *respconn.Conn, s *site, databases ...string) {
	setUp := "FLUSHDB|GEOADD g1 13.4 52.5 a 9.99 53.55 b 12.5 41.9 c 151.2 -33.8 e|SADD s1 a b 1|ZADD z1 1 a 2 b 2 c 7 1|ZADD lex 0 a 0 c 0 d|RPUSH l1 a b a 10 2|XADD x1 1-1 f v|SET b1 lateral|MSET w_a 3 w_b -1|HSET o_a f A|HSET h1"
	for i := range 70 {
		setUp += fmt.Sprintf(" %d %d", i, i)
	}
	if flag.Lookup("rapid.seed").Value.String() == "0" {
		flag.Set("rapid.seed", "1")
		defer flag.Set("rapid.seed", "0")
	}
	for name, shapes := range shapesByType {
		t.Run(name, rapid.MakeCheck(func(rt *rapid.T) {
			db, proto := rapid.SampledFrom(databases).Draw(rt, "database"), rapid.SampledFrom([]string{"2", "3"}).Draw(rt, "protocol")
			ours := s.client(0, db)
			defer ours.Close()
			for _, line := range splitShapes("HELLO " + proto + "|" + setUp) {
				theirs.Words(line)
				ours.Words(line)
			}
			for range rapid.IntRange(1, 40).Draw(rt, "requests") {
				args := strings.Fields(rapid.SampledFrom(splitShapes(shapes)).Draw(rt, "command"))
				for i, word := range args {
					if choices := typeWords[word]; choices != "" {
						args[i] = rapid.SampledFrom(choicesOf(choices)).Draw(rt, word)
					}
				}
				if a, b := withoutBlocking(theirs, args), withoutBlocking(ours, args); !alike(args, a, b) {
					rt.Fatalf("%q:\nRedis says   %s\nlateral says %s", args, a, b)
				}
			}
			if db == "2" {
				ours.Expect("#1", "WAIT", "1", "0")
				if a, b := s.contents(0), s.contents(1); !maps.Equal(a, b) {
					rt.Fatalf("the writer has %v\nits peer has   %v", a, b)
				}
			}
		}))
	}
}

// withoutBlocking sends a command. It wraps blocking commands such as BLPOP in a transaction, so that they return
// at once.
func withoutBlocking(c *respconn.Conn, args []string) string {
	if args[0][0] != 'B' || args[0][1] == 'I' {
		return c.Do(args...)
	}
	c.Do("MULTI")
	c.Do(args...)
	return c.Do("EXEC")
}

// contents returns the value and expiry time of each key in a node's replicated region.
func (s *site) contents(node int) map[string]string {
	c, all := s.client(node, "2"), map[string]string{}
	defer c.Close()
	reads := map[string]string{"string": "GET %s", "hash": "HGETALL %s", "set": "SMEMBERS %s", "zset": "ZRANGE %s 0 -1 WITHSCORES", "list": "LRANGE %s 0 -1", "stream": "XRANGE %s - +"}
	for key := range strings.FieldsSeq(sorted(c.Do("KEYS", "*"))) {
		all[key] = c.Words(fmt.Sprintf(reads[c.Do("TYPE", key)], key)) + " " + c.Do("PEXPIRETIME", key)
	}
	return all
}
