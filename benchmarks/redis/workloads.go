// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A workload is a row of rates.
type workload struct {
	name, title string
	hosts       int
	clients     int
	waits       bool                 // a server gets WAIT 1 0 with each write
	tls         bool                 // the clients use TLS
	settings    []string             // of each process
	enter       func(*subject) error // precedes the first step; may be nil
	prepare     func(c *client)      // once for each client; may be nil
	step        func(c *client) int  // returns the operations that it has done
	// beforeRound runs for one client before each round of the given length, and is not measured. It
	// may be nil.
	beforeRound func(c *client, length time.Duration)
}

const (
	manyClients = 50
	pipeline    = 16
	spread      = 100_000 // distinct keys or members
)

// A request is a command with a number in it, and the beginning of its reply.
type request struct {
	name, reply string
	send        func(c *client, n int)
}

func key(n int) string { return "cache:" + strconv.Itoa(1e9+n) }

var writes = []request{
	{"SET", "+OK", func(c *client, n int) { c.send("SET", key(n), value(rand.Int()), "EX", "86400") }},
	{"HSET", ":", func(c *client, n int) { c.send("HSET", key(n), "field", value(rand.Int())) }},
	{"LPUSH", ":", func(c *client, n int) { c.send("LPUSH", "list", value(n)) }},
	{"ZADD", ":", func(c *client, n int) { c.send("ZADD", "ranks", strconv.Itoa(rand.N(spread)), key(n)) }},
}

var renewal = request{"EXPIRE", ":1", func(c *client, n int) { c.send("EXPIRE", key(n), "86400") }}

const limiterScript = `local n = redis.call('INCR', KEYS[1])
if n == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return n`

func workloads(tools string) []workload {
	all := []workload{
		{name: "get-16", title: "GET, pipelined", prepare: seed, step: reads},
		{name: "mixed-16", title: "GET while 10 clients write", prepare: seed, step: mixed},
	}
	all = append(all, bulkReadWorkloads()...)
	for _, r := range writes {
		all = append(all, workload{name: strings.ToLower(r.name) + "-16", title: r.name + ", pipelined", step: r.times(pipeline)})
	}
	all = append(all, workload{name: "expire-16", title: "EXPIRE, pipelined", enter: seedSpread, step: renewal.times(pipeline)})
	all = append(all, statesOfProduction()...)
	for _, r := range writes {
		all = append(all, workload{name: strings.ToLower(r.name) + "-1", title: r.name + ", versus WAIT 1 0", waits: true, step: r.times(1)})
	}
	var limiter script
	load := func(c *client) { limiter = c.load(limiterScript) }
	limit := request{reply: ":", send: func(c *client, n int) { c.send("EVALSHA", string(limiter), "1", key(n), "60000") }}
	loadFunction := func(c *client) { c.discard(functionLoad("limit", limiterScript)) } // A failure shows in the calls.
	limitByFunction := request{reply: ":", send: func(c *client, n int) { c.send("FCALL", "limit", "1", key(n), "60000") }}
	jobs := &queue{tools: tools}
	all = append(all,
		workload{name: "set-nowait", title: "SET, versus no WAIT", step: writes[0].times(1)},
		workload{name: "set-tls", title: "SET over TLS, versus no WAIT", tls: true, step: writes[0].times(1)},
		workload{name: "rename", title: "RENAME of 3 MB, versus WAIT 1 0", clients: 1, waits: true, prepare: storeLongString, step: renameLongString},
		workload{name: "limiter-16", title: "limiter script, pipelined", prepare: load, step: limit.times(pipeline)},
		workload{name: "function-16", title: "limiter function, pipelined", prepare: loadFunction, step: limitByFunction.times(pipeline)},
		workload{name: "limiter-1", title: "limiter script", prepare: load, step: limit.times(1)},
		workload{name: "bullmq", title: "BullMQ jobs", prepare: jobs.prepare, step: jobs.step},
		workload{name: "connect-read", title: "connections of five commands", clients: 8, prepare: seed, step: visit(get)},
		workload{name: "connect-write", title: "connections of five, with a write", clients: 8, prepare: seed, step: visit(set)},
	)
	all = slices.Concat(all, queueWorkloads(), setWorkloads())
	for i := range all {
		w := &all[i]
		w.hosts, w.clients = cmp.Or(w.hosts, 2), cmp.Or(w.clients, manyClients)
	}
	return all
}

func (r request) times(depth int) func(*client) int {
	return func(c *client) int {
		for range depth {
			r.send(c, rand.N(spread))
		}
		if c.waits {
			c.send("WAIT", "1", "0")
		}
		for range depth {
			c.expect(r.reply)
		}
		if c.waits {
			c.expect(":1\r")
		}
		return depth
	}
}

func storeLongString(c *client) {
	c.send("SET", "long", strings.Repeat(noise, 3e6/len(noise)+1)[:3e6]).expectWritten("+OK")
}

func renameLongString(c *client) int {
	c.send("RENAME", "long", "renamed").expectWritten("+OK")
	c.send("RENAME", "renamed", "long").expectWritten("+OK")
	return 2
}

// A script is the digest of one that is loaded.
type script string

func (c *client) load(source string) script {
	return script(c.send("SCRIPT", "LOAD", source).reply().Text)
}

// ownKey is one of the keys that seed writes for a client.
func (c *client) ownKey(i int) string { return key(c.id*pipeline + i) }

func get(c *client, i int) { c.send("GET", c.ownKey(i)).expectValue(value(i)) }
func set(c *client, i int) { c.send("SET", c.ownKey(i), value(i), "EX", "86400").expect("+OK") }

func seed(c *client) {
	for i := range pipeline {
		set(c, i)
	}
}

func reads(c *client) int {
	for i := range pipeline {
		c.send("GET", c.ownKey(i))
	}
	for i := range pipeline {
		c.expectValue(value(i))
	}
	return pipeline
}

func mixed(c *client) int {
	if c.id%5 != 0 {
		return reads(c)
	}
	for range pipeline {
		writes[0].send(c, spread+rand.N(spread))
	}
	for range pipeline {
		c.expect("+OK")
	}
	return pipeline
}

// visit is a request of PHP without persistent connections.
func visit(last func(*client, int)) func(*client) int {
	return func(c *client) int {
		c.reconnect()
		c.send("SELECT", "0").expect("+OK")
		for i := range 3 {
			get(c, i)
		}
		last(c, 0)
		return 1
	}
}

// functionLoad returns a request that loads a script as a function.
func functionLoad(name, source string, quotedFlags ...string) []string {
	return []string{"FUNCTION", "LOAD", "REPLACE", "#!lua name=" + name + "\nredis.register_function{function_name='" + name +
		"', flags={" + strings.Join(quotedFlags, ",") + "}, callback=function(KEYS, ARGV) " + source + " end}"}
}
