// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"crypto/sha1"
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/redis/command"
	"lateral/internal/testutil/respconn"
)

//go:embed bytes.txt
var bytesCases string

// A writeCase is a line of bytes.txt: write commands whose network and disk bytes are measured.
type writeCase struct {
	data, text      string
	computes, alone bool
}

func writeCases() (all []writeCase) {
	var c writeCase
	for line := range strings.Lines(bytesCases) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			c.data = strings.Trim(line, "[]")
		default:
			line, c.computes = strings.CutPrefix(line, "computes ")
			c.text, c.alone = strings.CutPrefix(line, "alone ")
			all = append(all, c)
		}
	}
	return all
}

func TestEveryWriteHasACase(t *testing.T) {
	measured := map[string]bool{}
	for _, c := range writeCases() {
		for _, request := range c.requests(1, "") {
			measured[request[0]] = true
		}
	}
	for _, cmd := range command.NewTable(nil).All() {
		if cmd.Has(command.Write) && !measured[cmd.Name] {
			t.Errorf("bytes.txt lacks %s", cmd.Name)
		}
	}
}

func (c writeCase) requests(size int, dump string) (all [][]string) {
	fill := strings.NewReplacer("{half}", strconv.Itoa(size/2), "{mid}", memberName(size/2), "{dump}", dump,
		"{script}", callScript, "{sha}", fmt.Sprintf("%x", sha1.Sum([]byte(callScript))))
	for request := range strings.SplitSeq(c.text, ";") {
		words := strings.Fields(request)
		for i := range words {
			words[i] = fill.Replace(words[i])
		}
		all = append(all, words)
	}
	return all
}

// builders holds Lua snippets that add element number i, with the member name m, to key k.
var builders = map[string]string{
	"string": "call('APPEND', k, redis.sha1hex(m))",
	"sketch": "call('PFADD', k, m)",
	"hash":   "call('HSET', k, m, i)",
	"set":    "call('SADD', k, m)",
	"zset":   "call('ZADD', k, i, m)",
	"places": "call('GEOADD', k, 1, 1 + i / 1e5, m)",
	"list":   "call('RPUSH', k, i % 2 == 0 and m or 'same')",
	"stream": "call('XADD', k, i .. '-1', 'f', m)",
}

func must(c *respconn.Conn, request ...string) string {
	reply := c.Do(request...)
	if strings.HasPrefix(reply, "-") || strings.HasPrefix(reply, "[-") {
		c.T.Fatalf("%.60q = %.200s, want no error", request, reply)
	}
	return reply
}

// prepare creates key k in database 0 with size members. It copies a template from database 1, which it builds on
// first use.
func (c writeCase) prepare(conn *respconn.Conn, size int) {
	pattern := fmt.Sprint(c.data, size)
	conn.Run("SELECT 2", "FLUSHDB", "SELECT 0", "FLUSHDB", "SELECT 1")
	if conn.Do("EXISTS", pattern) == "#0" {
		must(conn, "SCRIPT", "LOAD", callScript)
		must(conn, functionLoad("call", callScript)...)
		const step = 100
		for from := 1; from <= size; from += step {
			loop := "local call, k = redis.call, KEYS[1] for i = ARGV[1] + 0, ARGV[2] + 0 do local m = string.format('m%07d', i) "
			must(conn, "EVAL", loop+builders[c.data]+" end", "1", pattern, strconv.Itoa(from), strconv.Itoa(from+step-1))
		}
		if c.data == "stream" {
			conn.Run("XGROUP CREATE "+pattern+" g 0", fmt.Sprint("XREADGROUP GROUP g c COUNT ", size/2, " STREAMS ", pattern, " >"))
		}
	}
	conn.Run("COPY "+pattern+" k DB 0", "SELECT 0")
}
