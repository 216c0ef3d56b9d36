// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"crypto/sha1"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// redis starts Redis 7.4, the version that Lateral reports, and returns its socket path. It skips the test if
// Redis is not installed.
func redis(t *testing.T) string {
	t.Helper()
	bin := redistest.Redis74.Program(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "redis")
	cmd := exec.Command(bin, "--port", "0", "--unixsocket", path, "--save", "", "--appendonly", "no", "--dir", dir, "--hash-max-listpack-entries", "1000")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	for end := time.Now().Add(20 * time.Second); ; {
		if c, err := net.Dial("unix", path); err == nil {
			c.Close()
			return path
		} else if time.Now().After(end) {
			t.Fatalf("redis-server does not open its socket: %v", err)
		}
	}
}

// sorted strips the brackets from a formatted reply and sorts its words, so that replies can be compared regardless
// of order.
func sorted(s string) string {
	parts := strings.Fields(strings.NewReplacer("[", " ", "]", " ", "{", " ", "}", " ", "(", " ", ")", " ").Replace(s))
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

// request generates a random request from the templates in shapes. Some requests have invalid, missing or extra
// arguments.
func request(t *rapid.T) []string {
	key := rapid.SampledFrom([]string{"a", "b", "c", "h1", "h2", "", "p:", "\x00n"})
	value := rapid.SampledFrom([]string{"", "0", "1", "-5", "10", "x", "hello", "9223372036854775807", "1.5", "3.0e2", "1e308", "007", " 1", "abc def"})
	number := rapid.SampledFrom([]string{"0", "1", "-1", "2", "5", "100", "-3", "9223372036854775807", "-9223372036854775808", "x", "1.0", ""})
	field := rapid.SampledFrom([]string{"f", "g", "n", ""})
	// The positive TTLs are long enough that no key expires between the replies of the two servers.
	soon := rapid.SampledFrom([]string{"100", "1000", "5000", "0", "-1", "x", "9223372036854775807"})
	owner := rapid.SampledFrom([]string{"x", "1"}) // few lock owners, so that they often match
	draw := func(g *rapid.Generator[string], what string) string { return g.Draw(t, what) }
	shape := rapid.SampledFrom(shapes).Draw(t, "command")
	var out []string
	for word := range strings.FieldsSeq(shape) {
		switch word {
		case "K":
			out = append(out, draw(key, "key"))
		case "V":
			out = append(out, draw(value, "value"))
		case "N":
			out = append(out, draw(number, "number"))
		case "GLOB":
			out = append(out, rapid.SampledFrom([]string{"", "*", "**", "?", "[", "[^]", `\`, "hash"}).Draw(t, "pattern"))
		case "F":
			out = append(out, draw(field, "field"))
		case "T":
			out = append(out, draw(soon, "time"))
		case "MS":
			out = append(out, strings.Replace(draw(soon, "time"), "00", "00000", 1))
		case "OWNER":
			out = append(out, draw(owner, "owner"))
		case "LUA", "SHA":
			lua := rapid.SampledFrom(lockScripts).Draw(t, "script")
			if word == "SHA" {
				lua.Text = fmt.Sprintf("%x", sha1.Sum([]byte(lua.Text)))
			}
			args := []string{lua.Text, "1", draw(key, "key"), draw(owner, "owner"), strings.Replace(draw(soon, "time"), "00", "00000", 1), rapid.SampledFrom([]string{"0", "1"}).Draw(t, "instead")}
			if lua.Args == 3 && (len(args[4]) > 7 || args[4] == "x") { // avoid Lua arithmetic on huge or non-numeric TTLs
				args[4] = "1000000"
			}
			if n := len(args) - 3 + lua.Args; out[0] == "SCRIPT" {
				out = append(out, lua.Text)
			} else {
				out = append(out, args[:n]...)
			}
		case "AT":
			n := rapid.SampledFrom([]int64{1000, 50000, -1000}).Draw(t, "at")
			out = append(out, fmt.Sprint(time.Now().Unix()+n))
		case "PAT":
			n := rapid.SampledFrom([]int64{1000, 50000, -1000}).Draw(t, "at")
			out = append(out, fmt.Sprint((time.Now().Unix()+n)*1000))
		default:
			out = append(out, word)
		}
	}
	switch rapid.IntRange(0, 40).Draw(t, "mangle") {
	case 0:
		out = out[:len(out)-1]
	case 1:
		out = append(out, "extra")
	}
	if len(out) == 0 {
		return []string{"PING"}
	}
	return out
}

var shapes = strings.FieldsFunc(`GET K|SET K V|SET K V|SET K V NX|SET K V XX|SET K V GET|SET K V NX GET|SET K V XX GET|SET K V EX T|SET K V PX MS|SET K V EXAT AT|SET K V PXAT PAT|SET K V KEEPTTL
SET K V NX XX|SET K V EX|SET K V EX T PX MS|SET K V KEEPTTL EX T|SET K V WRONG|SET K V GET EX T NX|SETNX K V|SETEX K T V|PSETEX K MS V|GETSET K V|GETDEL K
GETEX K|GETEX K EX T|GETEX K PX MS|GETEX K EXAT AT|GETEX K PERSIST|GETEX K PERSIST EX T|GETEX K NX|MGET K K K|MSET K V K V|MSET K V K|MSETNX K V K V|APPEND K V|STRLEN K
GETRANGE K N N|SUBSTR K N N|SETRANGE K 3 V|SETRANGE K -1 V|SETRANGE K 0 V|INCR K|DECR K|INCRBY K N|DECRBY K N|INCRBYFLOAT K V|INCRBYFLOAT K N|INCRBYFLOAT K inf|HINCRBYFLOAT K F -Infinity|COMMAND GETKEYS EVAL return 2 K K V|COMMAND GETKEYS EVALSHA x 0 V|INCRBYFLOAT K nan
DEL K|DEL K K|UNLINK K|EXISTS K K|TOUCH K K|TYPE K|EXPIRE K T|EXPIRE K T NX|EXPIRE K T XX|EXPIRE K T GT|EXPIRE K T LT|EXPIRE K T NX XX|EXPIRE K T GT LT|EXPIRE K T WHAT
PEXPIRE K MS|EXPIREAT K AT|PEXPIREAT K PAT|TTL K|PTTL K|EXPIRETIME K|PEXPIRETIME K|PERSIST K|RENAME K K|RENAMENX K K|KEYS *|KEYS [ab]|KEYS h?|DBSIZE|RANDOMKEY extra
SCAN 0 COUNT 1000|SCAN 0 COUNT 1000 MATCH h*|SCAN 0 COUNT 1000 TYPE hash|SCAN x|SCAN 0 COUNT 0|SCAN 0 WHAT 1|FLUSHDB|FLUSHDB ASYNC|FLUSHALL WHAT
KEYS GLOB|SCAN 0 COUNT 1000 MATCH GLOB|SCAN 0 COUNT 1000 TYPE GLOB|HSCAN K 0 MATCH GLOB
HSET K F V|HSET K F V F V|HSET K F|HMSET K F V|HSETNX K F V|HGET K F|HMGET K F F|HGETALL K|HKEYS K|HVALS K|HLEN K|HEXISTS K F|HSTRLEN K F|HDEL K F|HDEL K F F
HINCRBY K F N|HINCRBYFLOAT K F V|HSCAN K 0|HSCAN K x|HSCAN K 0 MATCH f*|HRANDFIELD K 0|HRANDFIELD K x
MULTI|EXEC|EXEC|DISCARD|WATCH K|UNWATCH|PING|PING V|ECHO V|SELECT 0|SELECT x|SELECT -1|TYPE|NOSUCH V|CLIENT GETNAME|CLIENT SETNAME V|CLIENT NOSUCH|CLIENT CACHING yes|CLIENT GETREDIR|CLIENT TRACKINGINFO
EVAL LUA|EVAL LUA|EVAL_RO LUA|EVALSHA_RO SHA|SCRIPT KILL|EVALSHA SHA|EVALSHA SHA|SCRIPT LOAD LUA|SCRIPT LOAD return|SCRIPT EXISTS SHA|SCRIPT FLUSH|SCRIPT NOSUCH|EVAL return|EVAL return x K|EVAL return -1 K|EVAL return 2 K|SET K OWNER|SET K OWNER PX MS|SET K OWNER EX T
CONFIG RESETSTAT|CONFIG RESETSTAT extra|CLIENT KILL ID 999999999|CLIENT KILL 192.0.2.1:1|CLIENT KILL ID x|CLIENT KILL ADDR 192.0.2.1:1 SKIPME no|CLIENT KILL WHAT 1|CLIENT NO-EVICT on|CLIENT NO-EVICT V|RANDOMKEY|HRANDFIELD K 10|HRANDFIELD K 10 WITHVALUES
LLEN K|LRANGE K N N|LINDEX K 0|SMEMBERS K|SCARD K|SISMEMBER K V|SMISMEMBER K V V|SRANDMEMBER K|SRANDMEMBER K N|SSCAN K 0|SSCAN K x|SINTER K K|SUNION K K|SDIFF K K|SREM K V V
ZCARD K|ZCOUNT K N N|ZCOUNT K -inf (5|ZLEXCOUNT K - +|ZLEXCOUNT K V V|ZSCORE K V|ZMSCORE K V V|ZRANK K V|ZREVRANK K V|ZRANGE K N N|ZRANGE K N N WITHSCORES|ZRANGE K N N BYSCORE LIMIT 0 1|ZRANGE K - + BYLEX
ZREVRANGE K N N|ZRANGEBYSCORE K -inf N WITHSCORES|ZREVRANGEBYSCORE K N N LIMIT 0 5|ZRANGEBYLEX K - V|ZREVRANGEBYLEX K + -|ZRANDMEMBER K|ZRANDMEMBER K N|ZSCAN K 0 MATCH f* COUNT 10|ZSCAN K x
ZREM K V|ZREMRANGEBYSCORE K 0 N|ZREMRANGEBYRANK K N N|ZREMRANGEBYLEX K - +|XLEN K|XRANGE K - +|XREVRANGE K + - COUNT 5
PUBLISH V V|PUBSUB NUMPAT|PUBSUB CHANNELS|PUBSUB NUMSUB V|SCRIPT EXISTS V|EVALSHA V 1 K|CONFIG GET proto-nosuch|CONFIG SET nosuch V|CONFIG SET notify-keyspace-events Q|HELLO 4|HELLO x|AUTH V|WAIT 0 0|WAIT x 0|COMMAND GETKEYS GET K|COMMAND GETKEYS PING|RESET`, func(r rune) bool { return r == '|' || r == '\n' })

// Random requests get the same replies from a single node as from Redis, apart from the documented differences.
//
//ci:smoke
func TestAnswersAsRedisDoes(t *testing.T) {
	real := redis(t)
	for _, db := range []string{"0", "2"} { // a local region and a replicated region
		for _, proto := range []string{"2", "3"} {
			t.Run("database "+db+" RESP"+proto, func(t *testing.T) {
				s := newSite(t, 1, func(c *resp.Config) { c.Map = keyspace.Map{{Database: 0, Region: "Loc"}, {Database: 2, Region: "Rep"}} })
				rapid.Check(t, func(rt *rapid.T) {
					theirs, ours := respconn.Dial(t, real), respconn.Dial(t, s.socks[0])
					defer theirs.Close()
					defer ours.Close()
					reset := func() {
						theirs.Do("HELLO", proto)
						ours.Do("HELLO", proto)
						ours.Do("SELECT", db)
					}
					reset()
					theirs.Do("FLUSHALL")
					ours.Do("FLUSHALL")
					theirs.Do("SCRIPT", "FLUSH")
					ours.Do("SCRIPT", "FLUSH")
					open, apart := false, 50
					for range rapid.IntRange(1, 60).Draw(rt, "requests") {
						args := request(rt)
						switch args[0] {
						case "EXPIRE":
							// Make each TTL distinct. With equal TTLs, the result of GT or LT would depend on whether the server's clock had
							// ticked.
							if len(args) == 4 && (args[3] == "GT" || args[3] == "LT") && strings.HasSuffix(args[2], "00") {
								seconds, _ := strconv.Atoi(args[2])
								args[2] = strconv.Itoa(seconds + apart)
								apart += 100
							}
						case "MULTI":
							open = true
						case "EXEC", "DISCARD", "RESET":
							open = open && len(args) > 1 && args[0] != "EXEC"
						case "CLIENT", "COMMAND", "CONFIG", "HELLO", "PUBSUB", "SCRIPT":
							// Redis checks a subcommand's arity when MULTI queues it, while Lateral checks it during EXEC.
							if open {
								continue
							}
						}
						if open && varies(args) {
							continue // inside an EXEC reply, the comparison cannot allow for random or time-dependent values
						}
						if args[0] == "SELECT" && db != "0" && len(args) > 1 && args[1] == "0" {
							continue // Lateral would switch regions, while Redis is already in database 0
						}
						a, b := theirs.Do(args...), ours.Do(args...)
						if args[0] == "RESET" {
							reset()
						}
						if !alike(args, a, b) && !inExec(args, a, b) {
							rt.Fatalf("%q:\nRedis says   %s\nlateral says %s", args, a, b)
						}
					}
				})
			})
		}
	}
}

// varies reports whether a reply may legitimately differ between the servers in more than the order of its
// elements.
func varies(args []string) bool {
	switch args[0] {
	case "RANDOMKEY", "HRANDFIELD", "ZRANK", "ZREVRANK", "TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME":
		return true
	}
	return false
}

// inExec reports whether two EXEC replies are equal apart from order, since a queued command may return its
// elements in any order.
func inExec(args []string, theirs, ours string) bool {
	return args[0] == "EXEC" && sorted(theirs) == sorted(ours) && strings.HasPrefix(ours, "[")
}
