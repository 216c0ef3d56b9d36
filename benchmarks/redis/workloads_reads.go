// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import "strconv"

// The sizes of the requests that read many keys at once.
const (
	longPipeline = 100
	atomicReads  = 50
)

// readingScript reads ARGV[1] keys, which it takes in turn from KEYS.
const readingScript = `local bytes = 0
for i = 1, tonumber(ARGV[1]) do bytes = bytes + #redis.call('GET', KEYS[i % #KEYS + 1]) end
return bytes`

// bulkReadWorkloads are the rows whose servers spend more time on commands than on sockets, so that they can
// gain from several cores. Their rates count the GETs.
func bulkReadWorkloads() []workload {
	var reader script
	prepare := func(c *client) {
		seed(c)
		reader = c.load(readingScript)
	}
	sendGets := func(c *client, n int) {
		for i := range n {
			c.send("GET", c.ownKey(i%pipeline))
		}
	}
	expectValues := func(c *client, n int) int {
		for i := range n {
			c.expectValue(value(i % pipeline))
		}
		return n
	}
	pipelined := func(c *client) int {
		sendGets(c, longPipeline)
		return expectValues(c, longPipeline)
	}
	inTransaction := func(c *client) int {
		sendGets(c.send("MULTI"), atomicReads)
		c.send("EXEC").expect("+OK")
		for range atomicReads {
			c.expect("+QUEUED")
		}
		c.expect("*" + strconv.Itoa(atomicReads) + "\r")
		return expectValues(c, atomicReads)
	}
	inScript := func(c *client) int {
		c.send("EVALSHA_RO", string(reader), "4", c.ownKey(0), c.ownKey(1), c.ownKey(2), c.ownKey(3), strconv.Itoa(atomicReads))
		c.expect(":" + strconv.Itoa(atomicReads*valueSize) + "\r")
		return atomicReads
	}
	row := func(name, title string, step func(*client) int) workload {
		return workload{name: name, title: title, clients: 16, prepare: prepare, step: step}
	}
	return []workload{
		row("get-100", "GET, pipelines of 100", pipelined),
		row("get-multi", "GET, 50 in a transaction", inTransaction),
		row("get-script", "GET, 50 in a read-only script", inScript),
	}
}
