// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A queue calls the scripts of the installed BullMQ with the arguments that its Queue and a busy Worker send.
// Node.js itself would take more CPU time than the server.
type queue struct {
	tools             string // the directory of .ci/run
	sources           []string
	add, take, finish script
}

const (
	queuePrefix = "bull:mail:"
	jobData     = `{"to":"anna@example.org","template":"welcome","language":"en","user":4711}`
	keptJobs    = 100
	lockMillis  = 3_600_000 // workers pause between rounds, and do not renew
)

var (
	addKeys    = queueKeys("wait paused meta id completed delayed active events marker")
	workerKeys = queueKeys("wait active prioritized events stalled limiter delayed paused meta pc")

	jobOptions    = pack(pairs{"attempts", 0, "removeOnComplete", keptJobs})
	workerOptions = pack(pairs{"token", "00000000-0000-4000-8000-000000000000:0", "name", nil, "keepJobs", pairs{"count", keptJobs},
		"limiter", nil, "lockDuration", lockMillis, "attempts", 0, "maxMetricsSize", "", "fpof", false, "cpof", false, "idof", false, "rdof", false})
)

func queueKeys(names string) (keys []string) {
	for name := range strings.FieldsSeq(names) {
		keys = append(keys, queuePrefix+name)
	}
	return keys
}

func (q *queue) readSources() error {
	dir, err := filepath.Abs(filepath.Join(q.tools, "queues/node/node_modules/bullmq/dist/cjs/scripts"))
	if err != nil {
		return err
	}
	const program = `const s = require(process.argv[1])
console.log(JSON.stringify([s.addStandardJob, s.moveToActive, s.moveToFinished].map(x => x.content)))`
	out, err := exec.Command("node", "-e", program, dir).Output()
	if err != nil {
		return fmt.Errorf("node cannot read %s, which .ci/run installs: %w", dir, err)
	}
	return json.Unmarshal(out, &q.sources)
}

// prepare leaves the client with an active job.
func (q *queue) prepare(c *client) {
	if q.sources == nil {
		if err := q.readSources(); err != nil {
			c.fail("%w", err)
			return
		}
	}
	if c.id == 0 {
		q.add, q.take, q.finish = c.load(q.sources[0]), c.load(q.sources[1]), c.load(q.sources[2])
	}
	now := int(time.Now().UnixMilli())
	q.addJob(c, now)
	q.take.call(c, slices.Concat(workerKeys, queueKeys("marker")), queuePrefix, strconv.Itoa(now), workerOptions)
	receiveJob(c)
}

// step adds a job, and completes one, which also fetches the next.
func (q *queue) step(c *client) int {
	now := int(time.Now().UnixMilli())
	q.addJob(c, now)
	keys := slices.Concat(workerKeys, queueKeys("completed "+c.job+" metrics:completed marker"))
	q.finish.call(c, keys, c.job, strconv.Itoa(now), "returnvalue", "1", "completed", "1", queuePrefix, workerOptions, "")
	receiveJob(c)
	return 1
}

func (q *queue) addJob(c *client, now int) {
	q.add.call(c, addKeys, pack([]any{queuePrefix, "", "welcome", now, nil, nil, nil, nil, nil, nil}), jobData, jobOptions)
	if r := c.reply(); r.Int() <= 0 {
		c.fail("the ID of a new job is %v", r)
	}
}

func receiveJob(c *client) {
	r := c.reply()
	if len(r.Items) < 2 || !slices.Contains(r.Items[0].Texts(), jobData) {
		c.fail("the next job is %v", r)
		return
	}
	c.job = r.Items[1].Text
}

func (s script) call(c *client, keys []string, args ...string) {
	c.send(slices.Concat([]string{"EVALSHA", string(s), strconv.Itoa(len(keys))}, keys, args)...)
}

// pairs are the keys and values of a map.
type pairs []any

// pack encodes short values as MessagePack.
func pack(v any) string { return string(appendPacked(nil, v)) }

func appendPacked(b []byte, values ...any) []byte {
	for _, v := range values {
		switch v := v.(type) {
		case nil:
			b = append(b, 0xc0)
		case bool:
			b = append(b, map[bool]byte{false: 0xc2, true: 0xc3}[v])
		case int:
			b = binary.BigEndian.AppendUint64(append(b, 0xcb), math.Float64bits(float64(v)))
		case string:
			b = append(append(b, 0xd9, byte(len(v))), v...)
		case []any:
			b = appendPacked(append(b, 0x90|byte(len(v))), v...)
		case pairs:
			b = appendPacked(append(b, 0x80|byte(len(v)/2)), v...)
		}
	}
	return b
}
