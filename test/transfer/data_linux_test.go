// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/transfer/respclient"
)

// A writer sends random writes for every data type, and ignores error replies.
type writer struct {
	*rand.Rand
	templates []string
	database  int
}

// Placeholders in a template: # is a key number (the letter before it selects the type), ? a random word, ! a member,
// % a number, ^ a score, @ a TTL in seconds, and & many members.
var (
	templates = strings.Split(`SET s# ?|SET s# ? EX @|APPEND s# ?|SETRANGE s# % ?|SETBIT s# % 1|INCRBY n# %|INCRBYFLOAT f# 0.25|MSET s# ? s# ?
GETDEL s#|RENAME s# s#|COPY l# l# REPLACE|DEL h#|DEL z#|EXPIRE l# @|EXPIRE h# @|EXPIRE t# @|PERSIST h#|PFADD p# ! !|GEOADD g# 13.4 52.5 !
RPUSH l# ? ? ?|LPUSH l# &|LPOP l#|LMOVE l# l# LEFT RIGHT|LTRIM l# 0 400|LSET l# 0 ?
SADD e# % % %|SADD e# &|SPOP e#|SUNIONSTORE e# e# e#|SMOVE e# e# !|ZADD z# ^ ! ^ ?|ZINCRBY z# 0.1 !|ZPOPMIN z#|ZUNIONSTORE z# 2 z# e#
HSET h# ! ? ! ?|HSET h# & &|HINCRBY h# n %|HDEL h# !
XADD t# * a ? b ?|XADD t# * ! ?|XADD t# MAXLEN ~ 150 * a %|XTRIM t# MAXLEN 120|XADD u# MAXLEN 0 * a b
SET x:lock# ?|INCR x:count#|RPUSH x:queue# ?|SET brief# % PX 40|INCR brief#|PEXPIRE brief# 60|APPEND brief# 1`, "\n")
	groupTemplates = `XGROUP CREATE t# workers 0 MKSTREAM|XGROUP CREATE t# late $|XREADGROUP GROUP workers ! COUNT 3 STREAMS t# >|` +
		`XAUTOCLAIM t# workers ! 0 0 COUNT 2|XGROUP DELCONSUMER t# workers !|XGROUP CREATECONSUMER t# late !`
	fieldTemplates = `HEXPIRE h# @ FIELDS 2 ! !|HPERSIST h# FIELDS 1 !|HEXPIRE h# @ FIELDS 1 n`
)

func newWriter(seed uint64, s server) *writer {
	all := append(slices.Clone(templates), groupTemplates)
	if s.fieldTTLs {
		all = append(all, fieldTemplates)
	}
	return &writer{Rand: rand.New(rand.NewPCG(seed, 0)), templates: strings.Split(strings.Join(all, "|"), "|")}
}

var databases = []int{0, 1, 5}

func (w *writer) word() string {
	switch w.IntN(12) {
	case 0:
		return ""
	case 1, 2, 3:
		return strconv.FormatInt(int64(w.Uint64())>>w.IntN(64), 10) // every width of integer
	case 4:
		return strings.Repeat("compressible ", w.IntN(1<<w.IntN(12)))
	}
	b := make([]byte, w.IntN(1<<w.IntN(8)))
	for i := range b {
		b[i] = byte(w.Uint32())
	}
	return string(b)
}

func (w *writer) request() (words []string) {
	template := strings.Fields(w.templates[w.IntN(len(w.templates))])
	if strings.HasPrefix(template[1], "x:") && w.database != 0 { // Lateral maps x: keys to one region for all databases, so write them only in database 0
		return []string{"PING"}
	}
	many := 1 + w.IntN(1<<w.IntN(9))
	for _, word := range template {
		switch word {
		case "?":
			word = w.word()
		case "!":
			word = fmt.Sprint("m", w.IntN(12))
		case "%":
			word = strconv.Itoa(w.IntN(1 << w.IntN(17)))
		case "^":
			word = []string{"-inf", "0", "3", "1e300", fmt.Sprint(w.NormFloat64())}[w.IntN(5)]
		case "@":
			word = strconv.Itoa(3600 * (1 + w.IntN(100)))
		case "&":
			for range many - 1 {
				words = append(words, strconv.Itoa(w.IntN(5000)))
			}
		default:
			word = strings.Replace(word, "#", strconv.Itoa(w.IntN(8)), 1)
		}
		words = append(words, word)
	}
	return words
}

// write sends some requests, of which a few are in a transaction or a script.
func (w *writer) write(c *respclient.Conn) error {
	w.database = databases[w.IntN(len(databases))]
	requests := [][]string{{"SELECT", strconv.Itoa(w.database)}}
	for range 20 {
		requests = append(requests, w.request())
	}
	requests = append(requests, []string{"MULTI"}, w.request(), w.request(), []string{"EXEC"},
		[]string{"EVAL", "redis.call('INCR', KEYS[1]) redis.call('DECR', KEYS[2])", "2", "in", "out"},
		[]string{"MOVE", fmt.Sprint("e", w.IntN(8)), "5"})
	_, err := c.Pipeline(requests...)
	return err
}

func (w *writer) fill(c *client, rounds int) {
	for range rounds {
		if err := w.write(c.Conn); err != nil {
			c.t.Fatal(err)
		}
	}
}

// settle removes the short TTLs, so that no key expires during a comparison.
func settle(c *client) {
	for _, database := range databases {
		c.do("SELECT", strconv.Itoa(database))
		for i := range 8 {
			c.do("PERSIST", fmt.Sprint("brief", i))
		}
	}
}

// contents reads every key with the commands for its type. TTLs are set in whole hours, and are rounded to hours here.
func contents(c *client, s server) map[string]string {
	all := map[string]string{}
	for _, database := range databases {
		c.do("SELECT", strconv.Itoa(database))
		for _, key := range c.do("KEYS", "*").Texts() {
			if database == 0 || !strings.HasPrefix(key, "x:") {
				all[fmt.Sprint(database, " ", key)] = fmt.Sprint(hours(c.do("TTL", key)), " ", valueOf(c, s, key))
			}
		}
	}
	return all
}

func hours(seconds respclient.Reply) time.Duration {
	if seconds.Int() < 0 {
		return -1
	}
	return (time.Duration(seconds.Int()) * time.Second).Round(time.Hour)
}

func valueOf(c *client, s server, key string) string {
	var words []string
	switch kind := c.do("TYPE", key).Text; {
	case key[0] == 'p':
		return c.do("PFCOUNT", key).Text // the raw bytes include a cached count, which may differ
	case kind == "string":
		return c.do("GET", key).Text
	case kind == "list":
		words = c.do("LRANGE", key, "0", "-1").Texts()
	case kind == "set":
		words = slices.Sorted(slices.Values(c.do("SMEMBERS", key).Texts()))
	case kind == "zset":
		words = c.do("ZRANGE", key, "0", "-1", "WITHSCORES").Texts()
		for i := 1; i < len(words); i += 2 {
			score, _ := strconv.ParseFloat(words[i], 64)
			words[i] = fmt.Sprint(score + 0)
		}
	case kind == "hash":
		words = fieldsOf(c, s, key)
	case kind == "stream":
		return streamOf(c, s, key)
	}
	return fmt.Sprintf("%q", words)
}

func fieldsOf(c *client, s server, key string) (fields []string) {
	pairs := c.do("HGETALL", key).Texts()
	request := []string{"HTTL", key, "FIELDS", strconv.Itoa(len(pairs) / 2)}
	for i := 0; i < len(pairs); i += 2 {
		request = append(request, pairs[i])
		fields = append(fields, pairs[i]+"="+pairs[i+1])
	}
	if s.fieldTTLs {
		for i, seconds := range c.do(request...).Items {
			fields[i] += fmt.Sprint(" ", hours(seconds))
		}
	}
	slices.Sort(fields)
	return fields
}

func streamOf(c *client, s server, key string) string {
	info := pairs(c.do("XINFO", "STREAM", key))
	text := fmt.Sprint(info["last-generated-id"])
	if s.backupFor != "redis6" {
		text += fmt.Sprint(info["entries-added"], info["max-deleted-entry-id"])
	}
	for _, item := range c.do("XINFO", "GROUPS", key).Items {
		group := pairs(item)
		name := group["name"].Text
		text += fmt.Sprint(" group ", name, group["last-delivered-id"])
		for _, consumer := range c.do("XINFO", "CONSUMERS", key, name).Items {
			if pending := pairs(consumer)["pending"]; pending.Int() > 0 { // Redis does not always replicate consumers without pending entries
				text += fmt.Sprint(pairs(consumer)["name"], pending)
			}
		}
		for _, pending := range c.do("XPENDING", key, name, "-", "+", "100000").Items {
			text += fmt.Sprint(slices.Delete(pending.Texts(), 2, 3)) // without its idle time
		}
	}
	return text + fmt.Sprint(c.do("XRANGE", key, "-", "+"))
}

func pairs(r respclient.Reply) map[string]respclient.Reply {
	all := map[string]respclient.Reply{}
	for i := 0; i+1 < len(r.Items); i += 2 {
		all[r.Items[i].Text] = r.Items[i+1]
	}
	return all
}

func expectEqual(t *testing.T, where string, got, want map[string]string) {
	t.Helper()
	both := maps.Clone(want)
	maps.Copy(both, got)
	differing := 0
	for _, key := range slices.Sorted(maps.Keys(both)) {
		a, b := got[key], want[key]
		if a == b || differing == 5 {
			continue
		}
		differing++
		same := 0
		for same < min(len(a), len(b)) && a[same] == b[same] {
			same++
		}
		from := max(same-100, 0)
		t.Errorf("%s, key %s, from byte %d:\n got %.250q\nwant %.250q", where, key, from, a[from:], b[from:])
	}
}
