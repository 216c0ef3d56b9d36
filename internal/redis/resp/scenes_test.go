// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
)

// scenes are scripted exchanges that cover messages between connections, and disconnects. Each step is a
// connection, a or b, followed by its request. A leading * means that the effect may arrive with a delay.
var scenes = []struct{ what, lines string }{
	{"connection", `a INFO|a INFO server|a INFO nosuch|a TIME|a TIME extra|a CLIENT ID|a CLIENT INFO|a CLIENT LIST|a CLIENT LIST TYPE pubsub|a CLIENT LIST TYPE nosuch|a CLIENT LIST ID 999999|a CLIENT LIST ID x|a CLIENT LIST WHAT|a CLIENT INFO extra|a CLIENT ID extra
a CLIENT SETNAME anna|a CLIENT INFO|a CLIENT GETNAME|a COMMAND COUNT|a COMMAND LIST|a COMMAND DOCS get|a COMMAND INFO get nosuch|a COMMAND INFO|a COMMAND LIST FILTERBY PATTERN get*|a COMMAND LIST FILTERBY PATTERN client*|a COMMAND LIST FILTERBY ACLCAT read|a COMMAND LIST FILTERBY ACLCAT write|a COMMAND LIST FILTERBY ACLCAT string|a COMMAND LIST FILTERBY ACLCAT hash|a COMMAND LIST FILTERBY ACLCAT keyspace|a COMMAND LIST FILTERBY ACLCAT pubsub|a COMMAND LIST FILTERBY ACLCAT scripting|a COMMAND LIST FILTERBY ACLCAT transaction|a COMMAND LIST FILTERBY MODULE x|a COMMAND LIST FILTERBY x y|a COMMAND LIST FILTERBY|a COMMAND NOSUCH|a WAIT 0 10|a CONFIG GET maxclients|a CONFIG SET timeout 0|a CONFIG SET timeout x|a CONFIG SET timeout 1 timeout 2|a CONFIG HELP extra`},
	{"diagnosis", `a ROLE|a ROLE extra|a ACL WHOAMI|a ACL USERS|a ACL WHOAMI extra|a ACL NOSUCH|a MODULE LIST|a MODULE NOSUCH|a READONLY|a READWRITE
a SLOWLOG RESET|a SLOWLOG LEN|a SLOWLOG GET 0|a SLOWLOG GET -2|a SLOWLOG GET x|a SLOWLOG LEN extra|a SLOWLOG|a CONFIG GET slowlog-max-len|a CONFIG GET slowlog-log-slower-than|a CONFIG SET slowlog-max-len -1
a LATENCY RESET|a LATENCY LATEST|a LATENCY HISTORY command|a LATENCY GRAPH command|a LATENCY HISTOGRAM nosuch|a LATENCY HISTORY|a MEMORY PURGE|a MEMORY NOSUCH|a MEMORY USAGE|a MONITOR extra
a COMMAND GETKEYSANDFLAGS SET k v|a COMMAND GETKEYSANDFLAGS SET k v GET|a COMMAND GETKEYSANDFLAGS MSET k v l w|a COMMAND GETKEYSANDFLAGS LMOVE k l LEFT LEFT|a COMMAND GETKEYSANDFLAGS SORT k STORE l|a COMMAND GETKEYSANDFLAGS ZUNIONSTORE k 2 l m|a COMMAND GETKEYSANDFLAGS ECHO k|a COMMAND INFO client|a COMMAND LIST FILTERBY ACLCAT fast|a COMMAND LIST FILTERBY ACLCAT dangerous`},
	{"watched lifetimes", `a SET k v|a WATCH k|b EXPIRE k 100|a MULTI|a EXEC|a WATCH k|b PERSIST k|a MULTI|a EXEC|a WATCH k|b PERSIST k|a MULTI|a EXEC|a SADD s m|a WATCH s|b EXPIRE s 100|a MULTI|a EXEC`},
	{"libraries", `a CLIENT SETINFO LIB-NAME mine|a CLIENT SETINFO LIB-VER 1.2|a CLIENT NO-TOUCH on|a CLIENT NO-TOUCH off|a CLIENT NO-TOUCH x|a CLUSTER SLOTS|a ASKING`},
	{"quit", `a SET k v|a QUIT`},
	{"quit in a transaction", `a MULTI|a SET k v|a QUIT|b GET k`},
	{"quit of a subscriber", `a SUBSCRIBE x|a QUIT`},
	{"quit with a word too many", `a QUIT now|b PING`},
	{"reset of a subscriber", `a SUBSCRIBE x|a PSUBSCRIBE y*|a RESET|b PUBLISH x v|b PUBLISH yy v|a GET k`},
	{"subscriptions in a transaction", `a MULTI|a SUBSCRIBE x|a DISCARD|a MULTI|a PUBLISH x v|a PUBSUB NUMPAT|a EXEC`},
	{"messages of a transaction", `a SUBSCRIBE x|b MULTI|b PUBLISH x one|b PUBLISH x two|b EXEC`},
	{"one's own messages", `a SUBSCRIBE x|*a PUBLISH x v`},
	{"paused", `a CLIENT PAUSE 1|a CLIENT PAUSE 1 WRITE|a CLIENT PAUSE x|a CLIENT PAUSE -1|a CLIENT PAUSE 1 SOME|a CLIENT PAUSE 0 ALL|a CLIENT PAUSE 1000000 WRITE|b GET k|b CLIENT UNPAUSE|b SET k v|a CLIENT UNPAUSE extra|a CLIENT PAUSE`},
	{"unblocked", `a CLIENT UNBLOCK 999999999|a CLIENT UNBLOCK x|a CLIENT UNBLOCK 999999999 ERROR|a CLIENT UNBLOCK 999999999 SOME|a CLIENT UNBLOCK`},
	{"killed", `a CLIENT KILL TYPE nosuch|a CLIENT KILL|a CLIENT KILL TYPE replica|a CLIENT KILL USER nosuch|a CLIENT KILL USER default ID 999999|a CLIENT KILL TYPE pubsub|a CLIENT KILL TYPE normal ID 999999|b PING|b SUBSCRIBE x|a CLIENT KILL TYPE pubsub SKIPME yes`},
	{"tracking", `b HELLO 3|b CLIENT TRACKING on|b GET k|b GET k|*a SET k v|*a SET k w|b MGET k l|*a DEL k|*a SET l v|b CLIENT TRACKINGINFO|b CLIENT TRACKING off|b GET k|*a SET k v`},
	{"tracking of prefixes", `b HELLO 3|b CLIENT TRACKING on BCAST PREFIX u: PREFIX v:|*a SET u:1 v|*a SET w:1 v|*a SET v:1 v|b CLIENT TRACKING on|b CLIENT TRACKING on BCAST PREFIX u:1|a CLIENT TRACKING on BCAST PREFIX FOOBAR PREFIX FOO|b CLIENT GETREDIR`},
	{"tracking of prefixes after keys", `a CLIENT TRACKING on|b HELLO 3|b CLIENT TRACKING on|b GET k|b CLIENT TRACKING off|b CLIENT TRACKING on BCAST PREFIX u:|a SET k v`},
	{"tracking by choice", `b HELLO 3|b CLIENT TRACKING on OPTIN|b GET k|b CLIENT CACHING yes|b GET l|*a SET k v|*a SET l v|b CLIENT CACHING no|b CLIENT TRACKING on OPTOUT|b CLIENT CACHING perhaps`},
	{"tracking without a loop", `b HELLO 3|b CLIENT TRACKING on NOLOOP|b GET k|b SET k v|b GET k|*a SET k w|*a FLUSHALL`},
	{"notifications", `a CONFIG SET notify-keyspace-events KEA|b PSUBSCRIBE __key*__:*|*a SET k v|*a HSET h f v|*a DEL k|a CONFIG SET notify-keyspace-events ""|*a SET k v`},
	{"names of events", `a CONFIG SET notify-keyspace-events EA|b PSUBSCRIBE __key*__:*
a SET k 1 EX 100|a PERSIST k|a EXPIRE k 100|a GETEX k PERSIST|a DECR k|a INCRBYFLOAT k 1|a APPEND k 1|a SETRANGE k 0 2|a SETBIT k 0 1|a COPY k c|a BITOP NOT c k|a EXPIRE k -1
a HSETNX h f 1|a HINCRBY h f 1|a HINCRBYFLOAT h g 1|a HDEL h f|a HDEL h g|a SADD s 1 2|a SUNIONSTORE d s|a SINTERSTORE d s|a SDIFFSTORE d s|a SDIFFSTORE d s s|a SORT s STORE d|a SREM s 1|a SPOP s
a ZADD z 0 a 0 b 0 c 0 d 0 e 0 f|a ZREMRANGEBYLEX z - [a|a ZINCRBY z 1 b|a ZRANGESTORE d z 0 1|a ZUNIONSTORE d 1 z|a ZINTERSTORE d 1 z|a ZDIFFSTORE d 1 z|a ZREMRANGEBYSCORE z 1 1|a ZREMRANGEBYRANK z 0 0|a ZREM z d|a ZPOPMIN z|a BZPOPMAX z 0
a PFADD p|a PFADD p a|a PFADD p a|a PFCOUNT p|a PFMERGE q p|a GEOADD g 1 2 a|a GEOADD g NX 3 4 a|a GEOSEARCHSTORE d g FROMMEMBER a BYRADIUS 1 m|a GEORADIUSBYMEMBER g a 1 m STORE d|a GEORADIUS g 0 0 1 m STOREDIST d
a LPUSH l a b c|a RPUSH l d|a EXPIRE l 100|a LSET l 0 x|a LINSERT l AFTER x y|a LREM l 0 y|a LTRIM l 0 2|a LPOP l|a RPOP l|a RPOPLPUSH l m|a XADD x 1 f v|a XADD x 2 f v|a XDEL x 1|a XTRIM x MAXLEN 0|a CONFIG SET notify-keyspace-events ""`},
	{"notifications asked for", `a CONFIG SET notify-keyspace-events gKE|a CONFIG GET notify-keyspace-events|a CONFIG SET notify-keyspace-events ?|a CONFIG SET notify-keyspace-events ""`},
}

// A play holds the two connections, "a" and "b", that run a scripted exchange against one server.
type play struct {
	conns map[string]*respconn.Conn
	multi map[string]bool // connections inside MULTI, where a PING would be queued
	ended map[string]bool
	n     int
}

func newPlay(t *testing.T, path, proto, db string) *play {
	p := &play{conns: map[string]*respconn.Conn{}, multi: map[string]bool{}, ended: map[string]bool{}}
	for _, who := range []string{"a", "b"} {
		c := respconn.Dial(t, path)
		c.Do("HELLO", proto)
		c.Do("SELECT", db)
		p.conns[who] = c
	}
	p.conns["a"].Do("FLUSHALL")
	return p
}

// close sends RESET on both connections before closing them, so that their subscriptions cannot affect the next test.
func (p *play) close() {
	for who, c := range p.conns {
		if fmt.Fprint(c, "RESET\r\n"); !p.ended[who] {
			for p.next(who) != "RESET" && !p.ended[who] {
			}
		}
		c.Close()
	}
}

// do sends a request on the connection named who, and returns the replies and messages that both connections then
// receive.
func (p *play) do(who string, args []string) string {
	c := p.conns[who]
	c.Send(args...)
	switch args[0] {
	case "MULTI":
		p.multi[who] = true
	case "EXEC", "DISCARD", "RESET":
		p.multi[who] = false
	}
	var own string
	if p.multi[who] {
		own = p.next(who)
	}
	other := map[string]string{"a": "b", "b": "a"}[who]
	return own + p.heard(who) + p.heard(who) + p.heard(other) // the second call reads messages that the connection sent itself
}

// heard sends a PING on a connection, and returns everything that arrives before the reply.
func (p *play) heard(who string) string {
	if p.ended[who] || p.multi[who] {
		return ""
	}
	var b strings.Builder
	p.n++
	fence := fmt.Sprint("fence", p.n)
	fmt.Fprint(p.conns[who], "PING "+fence+"\r\n") // a write error shows up as a failed read below
	for {
		s := p.next(who)
		if s == fence || s == "[pong "+fence+"]" {
			return b.String()
		}
		b.WriteString(who + " reads " + s + "\n")
		if p.ended[who] {
			return b.String()
		}
	}
}

func (p *play) next(who string) string {
	s, err := p.conns[who].TryReceive()
	if err != nil {
		p.ended[who] = true
		return "the end"
	}
	return s
}

// pipelines are request sequences that are each sent in a single write to Redis and to Lateral.
var pipelines = []string{
	`SET k v|CLIENT REPLY OFF|GET k|NOSUCH|SET k w|CLIENT REPLY ON|GET k`,
	`CLIENT REPLY SKIP|SET k v|GET k`,
	`CLIENT REPLY SKIP|CLIENT REPLY SKIP|SET k v|GET k|CLIENT REPLY SKIP|CLIENT REPLY ON|GET k`,
	`CLIENT REPLY OFF|CLIENT REPLY SKIP|GET k|GET k|CLIENT REPLY ON|GET k`,
	`CLIENT REPLY SKIP|NOSUCH|GET k`,
	`CLIENT REPLY SOME|CLIENT REPLY|CLIENT REPLY ON extra`,
	`CLIENT REPLY OFF|SUBSCRIBE x|UNSUBSCRIBE x|CLIENT REPLY ON|GET k`,
	`CLIENT REPLY OFF|MULTI|SET k v|EXEC|CLIENT REPLY ON|GET k`,
	`CLIENT REPLY OFF|RESET|GET k`,
	`SET k v|QUIT|SET k w`,
}

//ci:smoke
func TestPipelinesAsRedis(t *testing.T) {
	real := redis(t)
	s := newSite(t, 1)
	for _, p := range pipelines {
		for _, proto := range []string{"2", "3"} {
			read := func(path string) (all []string) {
				c := respconn.Dial(t, path)
				defer c.Close()
				c.Do("HELLO", proto)
				fmt.Fprint(c, strings.ReplaceAll(p, "|", "\r\n")+"\r\nECHO end\r\n")
				for {
					s, err := c.TryReceive()
					if err != nil {
						return append(all, "the end")
					}
					if all = append(all, s); s == "end" {
						return all
					}
				}
			}
			want, got := read(real), read(s.socks[0])
			for i := range want {
				if i < len(got) && alike(strings.Fields("NOSUCH"), want[i], got[i]) {
					want[i] = got[i]
				}
			}
			if fmt.Sprint(want) != fmt.Sprint(got) {
				t.Errorf("RESP%s %s:\nRedis   %q\nlateral %q", proto, p, want, got)
			}
		}
	}
}

// In each scripted exchange between two connections, Lateral sends the same replies and messages as Redis, apart from
// the documented differences.
//
//ci:smoke
func TestScenesAsRedis(t *testing.T) {
	real := redis(t)
	s := newSite(t, 1, func(c *resp.Config) { c.Map = keyspace.Map{{Database: 0, Region: "Rep"}} })
	for _, scene := range scenes {
		for _, proto := range []string{"2", "3"} {
			t.Run(scene.what+" RESP"+proto, func(t *testing.T) {
				theirs, ours := newPlay(t, real, proto, "0"), newPlay(t, s.socks[0], proto, "0")
				defer theirs.close()
				defer ours.close()
				for line := range strings.FieldsFuncSeq(scene.lines, func(r rune) bool { return r == '|' || r == '\n' }) {
					words := strings.Fields(strings.ReplaceAll(line, `""`, "\x00"))
					who, soon := strings.CutPrefix(words[0], "*")
					args := words[1:]
					for i := range args {
						args[i] = strings.ReplaceAll(args[i], "\x00", "")
					}
					want, got := theirs.do(who, args), ours.do(who, args)
					for end := time.Now().Add(20 * time.Second); soon && !alike(args, want, got) && time.Now().Before(end); {
						got += ours.heard("a") + ours.heard("b")
					}
					if !alike(args, want, got) {
						t.Errorf("%s:\nRedis:\n%slateral:\n%s", line, want, got)
					}
				}
			})
		}
	}
}

var messageShapes = strings.Split(`SUBSCRIBE C|SUBSCRIBE C C|PSUBSCRIBE G|PSUBSCRIBE G G|UNSUBSCRIBE C|UNSUBSCRIBE|PUNSUBSCRIBE G|PUNSUBSCRIBE|PUBLISH C V|PUBLISH C V|PUBLISH C V|PUBSUB CHANNELS|PUBSUB CHANNELS G|PUBSUB NUMSUB C C|PUBSUB NUMSUB|PUBSUB NUMPAT|SSUBSCRIBE C|SSUBSCRIBE C C|SUNSUBSCRIBE C|SUNSUBSCRIBE|SPUBLISH C V|SPUBLISH C V|PUBSUB SHARDCHANNELS|PUBSUB SHARDCHANNELS G|PUBSUB SHARDNUMSUB C C|PING|PING V|GET C|RESET|SUBSCRIBE|PUBLISH C`, "|")

// Two connections that subscribe and publish at random receive the same replies and messages as from Redis.
//
//ci:smoke
func TestMessagesAsRedis(t *testing.T) {
	real := redis(t)
	s := newSite(t, 1, func(c *resp.Config) { c.Map = keyspace.Map{{Database: 0, Region: "Loc"}} })
	rapid.Check(t, func(rt *rapid.T) {
		proto := rapid.SampledFrom([]string{"2", "3"}).Draw(rt, "protocol")
		theirs, ours := newPlay(t, real, proto, "0"), newPlay(t, s.socks[0], proto, "0")
		defer theirs.close()
		defer ours.close()
		for range rapid.IntRange(1, 30).Draw(rt, "requests") {
			who := rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "who")
			args := strings.Fields(rapid.SampledFrom(messageShapes).Draw(rt, "command"))
			for i, word := range args[1:] {
				if pool := map[string][]string{"C": {"x", "y", "news.1", ""}, "G": {"x", "news.*", "?", "[xy]", "*", ""}, "V": {"v", "one", ""}}[word]; pool != nil {
					args[i+1] = rapid.SampledFrom(pool).Draw(rt, word)
				}
			}
			if want, got := theirs.do(who, args), ours.do(who, args); !alike(args, want, got) && sorted(want) != sorted(got) {
				rt.Fatalf("%s %q:\nRedis:\n%slateral:\n%s", who, args, want, got)
			}
		}
	})
}
