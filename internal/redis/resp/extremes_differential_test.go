// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// extremes are the boundary values that are substituted for each argument.
var extremes = append([]string{"", "", "", " ", " 1", "1 "}, strings.Fields(`0 -0 +1 01 -1 2147483647 2147483648 -2147483649 4294967296
	4611686018427387904 9223372036854775806 9223372036854775807 9223372036854775808 -9223372036854775807 -9223372036854775808
	18446744073709551615 18446744073709551616 inf -inf +Infinity nan 1e308 -1e308 1e400 1e-320 1e-400 1e5000 -0.0001 .5 1_0 0x10
	( (inf (nan [ - + * ** \ # #9223372036854775807 0-0 1- 18446744073709551615-* 18446744073709551615-18446744073709551615
	(18446744073709551615-18446744073709551615`)...)

// moreShapes are request templates for data commands and options that the other templates do not cover. Words that
// start with $ are placeholders.
const moreShapes = `GET $B|SET $B $M|SET $B $M EX 1000|SET $B $M PX 1000000 GET|SET $B $M EXAT $TIME|SET $B $M PXAT 4000000000000|SETNX $B $M|SETEX $B 1000 $M
PSETEX $B 1000000 $M|GETSET $B $M|GETDEL $B|GETEX $B EX 1000|GETEX $B PXAT 4000000000000|MGET $B $K|MSET $B $M|MSETNX $B $M|STRLEN $B|GETRANGE $B $I $I
SETRANGE $B 3 $M|INCR w_a|DECR w_b|INCRBY w_a $I|DECRBY w_b $I|INCRBYFLOAT w_a $I|UNLINK $K|TOUCH $K|PEXPIRE $K 1000000|EXPIREAT $K $TIME GT|EXPIREAT $K $TIME
PEXPIREAT $K 4000000000000|TTL $K|KEYS *|SCAN 0 COUNT 1000 MATCH *|HSCAN $H 0 MATCH * COUNT 1000|HSCAN $H 0 NOVALUES|ZSCAN $Z 0 MATCH * COUNT 1000
HMGET $H $M $M|HEXISTS $H $M|HSTRLEN $H $M|HINCRBY h1 1 $I|HINCRBYFLOAT h1 1 $I|HRANDFIELD o_a 1|HRANDFIELD o_a 1 WITHVALUES|ZRANK $Z $M WITHSCORE
SORT l1 BY w_* LIMIT $I $I GET o_*->f|SORT z1 BY nosort LIMIT $I $I|XADD $X MAXLEN ~ 100 LIMIT 5 9-* f v|XREAD BLOCK 1 STREAMS x1 0
GEOSEARCH g1 FROMMEMBER a BYRADIUS 1 km COUNT 9 ANY ASC|RESTORE b2 0 x IDLETIME 1|COPY b1 b2 DB 0|PUBSUB CHANNELS *|PUBSUB NUMSUB $M|PUBLISH $M $M
INCRBY most $I|DECRBY least $I|INCRBYFLOAT most $I|HINCRBY h1 most $I|ZINCRBY z1 $F $M|XADD full 9-* f v|XRANGE full - +|XREAD STREAMS full 0`

// extremeSetUp creates the test data, which includes empty keys, members, fields and values, and the extreme 64-bit
// integers.
const extremeSetUp = `FLUSHALL|GEOADD g1 13.4 52.5 a 9.99 53.55 b 12.5 41.9 c 151.2 -33.8 ''|SADD s1 a b 1 ''|ZADD z1 1 a 2 b 2 c 7 1 inf ''
ZADD lex 0 a 0 c 0 ''|RPUSH l1 a b a 10 2 ''|MSET b1 lateral w_a 3 w_b -1 text v '' ''|HSET o_a f A|HSET h1 a 1 b '' 1 5 '' 2|PFADD p1 a ''
XADD x1 1 f a|XADD x1 2 '' ''|XADD x1 3 f c|XGROUP CREATE x1 g 0|XGROUP CREATE x1 '' 0|XREADGROUP GROUP g ann COUNT 2 STREAMS x1 >
MSET most 9223372036854775807 least -9223372036854775808|HSET h1 most 9223372036854775807|XADD full 18446744073709551615-18446744073709551615 f v`

// stateScript returns the contents of KEYS, so that a wrong side effect is detected even if the reply is right.
const stateScript = `local reads = {string = {'GET'}, hash = {'HGETALL'}, set = {'SMEMBERS'}, zset = {'ZRANGE', 0, -1, 'WITHSCORES'},
	list = {'LRANGE', 0, -1}, stream = {'XRANGE', '-', '+'}}
local all = {}
for _, key in ipairs(KEYS) do
	local kind = redis.call('TYPE', key).ok
	if kind ~= 'none' then
		local value = redis.call(reads[kind][1], key, unpack(reads[kind], 2))
		if kind == 'hash' or kind == 'set' then table.sort(value) end
		if kind == 'string' and value:sub(1, 4) == 'HYLL' then value = redis.call('PFCOUNT', key) end
		if kind == 'zset' and ARGV[1] == 'true' then value = #value end
		all[#all + 1] = {key, value, redis.call('TTL', key) > 0}
	end
end
return all`

// With empty or extreme arguments, a data command must give the same reply and leave the same data as Redis 7.4,
// Redis 8 or Valkey 9. The newer servers are accepted because they have more commands and fewer overflow bugs.
func TestExtremesAsRedis(t *testing.T) {
	var servers []*respconn.Conn
	for _, server := range []redistest.Newer{redistest.Redis74, redistest.Redis8, redistest.Valkey9} {
		servers = append(servers, respconn.Dial(t, server.Start(t, "--proto-max-bulk-len", "64mb").Addr()))
	}
	for name, ours := range map[string]*respconn.Conn{"local": newSite(t, 1).client(0, "0"), "ordered": siteOnReplica(t).client(0, "0")} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, uint64(len(name))))
			first, own := &subject{Conn: servers[0]}, &subject{Conn: ours}
			for _, args := range extremeRequests(random) {
				want, got := first.try(args), own.try(args)
				agrees := func(c *respconn.Conn) bool { return (&subject{Conn: c}).try(args).matches(args, got) }
				if !want.matches(args, got) && !slices.ContainsFunc(servers[1:], agrees) {
					t.Errorf("%q:\nRedis says   %.300q\nlateral says %.300q", args, want, got)
				}
			}
		})
	}
}

func extremeRequests(random *rand.Rand) (all [][]string) {
	anyOf := func(choices []string) string { return choices[random.IntN(len(choices))] }
	add := func(shapes string, words map[string]string) {
		for _, shape := range splitShapes(shapes) {
			places := len(strings.Fields(shape)) - 1
			for i := range places * lab.Count(5, 2*len(extremes)) {
				args := strings.Fields(shape)
				for j, word := range args {
					if choices := words[word]; choices != "" {
						args[j] = anyOf(choicesOf(choices))
					}
				}
				if random.IntN(5) == 0 {
					args[1+random.IntN(places)] = anyOf(extremes)
				}
				args[1+i%places] = anyOf(extremes)
				if i < places {
					args[1+i] = ""
				}
				all = append(all, args)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(typeShapes)) {
		add(typeShapes[name], typeWords)
	}
	add(moreShapes, typeWords)
	add(conditionalShapes["conditions"], typeWords)
	add(groupShapes, groupWords)
	add(fieldShapes, fieldWords)
	return slices.DeleteFunc(slices.DeleteFunc(all, hasNoFixedReply), overflowsInRedis)
}

// overflowsInRedis reports whether a request hits an integer overflow that makes Redis contradict its
// documentation.
func overflowsInRedis(args []string) bool {
	switch args[0] {
	case "LSET": // in a small list, Redis replaces an item even for an index far beyond the end
		index, err := strconv.ParseInt(args[2], 10, 64)
		return err == nil && int64(int32(index)) != index
	case "BITFIELD": // with OVERFLOW SAT, Redis clamps values near MinInt64 to the maximum
		return len(args) > 7 && args[3] == "SAT" && args[4] == "SET" && strings.HasPrefix(args[7], "-922")
	}
	return false
}

// hasNoFixedReply reports whether the reply is random, or depends on how a server stores its data.
func hasNoFixedReply(args []string) bool {
	isPosition := func(cursor string) bool { return regexp.MustCompile(`^ *[-+]?0*[1-9]\d*$`).MatchString(cursor) }
	switch args[0] {
	case "SRANDMEMBER", "ZRANDMEMBER", "HRANDFIELD":
		count, err := strconv.ParseInt(args[2], 10, 64)
		return err == nil && count < 0 // a negative count returns random members, possibly billions
	case "SCAN":
		return isPosition(args[1])
	case "HSCAN", "SSCAN", "ZSCAN":
		return isPosition(args[2])
	case "SORT_RO":
		return args[1] == "s1" && !strings.Contains(args[3], "*") // without a BY pattern, the members come in the set's internal order
	case "ZUNION":
		return slices.Contains(args, "-0") // whether a score of -0 keeps its sign depends on Redis's encoding
	case "MEMORY":
		return len(args) > 2 && args[2] == ""
	case "XADD":
		return slices.Contains(args, "*") || (args[2] == "MAXLEN" && args[3] == "~" && args[4] == "0")
	}
	return false
}

// A subject is a server under test, which is reset to the data of extremeSetUp between requests.
type subject struct {
	*respconn.Conn
	prepared bool
}

type outcome struct{ reply, state string }

func (s *subject) try(args []string) outcome {
	if !s.prepared {
		s.Conn.Try(splitShapes(extremeSetUp)...)
	}
	var reply string
	if slices.Contains(args, "BLOCK") {
		s.Do("MULTI")
		s.Do(args...)
		reply = s.Do("EXEC")
	} else {
		reply = withoutBlocking(s.Conn, args)
	}
	distances := slices.Contains(args, "STOREDIST") // the last digit of a stored distance depends on the C library
	state := s.Do(slices.Concat([]string{"EVAL", stateScript, fmt.Sprint(len(args) - 1)}, args[1:], []string{fmt.Sprint(distances)})...)
	s.prepared = strings.HasPrefix(reply, "-ERR") && args[0][0] != 'X' // an error leaves the data intact, but a stream command may have created a consumer
	return outcome{stable(reply), state}
}

func (want outcome) matches(args []string, got outcome) bool {
	sameLength := strings.Count(want.reply, " ") == strings.Count(got.reply, " ") // alike can miss an extra or missing empty element
	return want.state == got.state && sameLength && alike(args, want.reply, got.reply)
}
