// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
)

// The clients of a default cluster use these objects, in addition to the objects in
// ordered_clients.go:
//
//	bank     a string, a score and a field whose sum is 0. The field's hash is renamed to and fro.
//	jobs     the lists waiting, active and done, through which LMOVE, BLMOVE and a script move each job
//	events   a stream with a consumer group
//	limiter  a counter that gets a TTL of a few milliseconds when it is created
//	own      keys of one client, which it renames, renews just before they expire, or lets expire

// atomically sends commands as a transaction or as a script, chosen at random. In both cases the
// reply contains the replies of all commands.
func (a *application) atomically(o *call, commands ...string) *call {
	if a.IntN(2) == 0 {
		return a.send(o, transaction(commands...)...)
	}
	return a.send(o, batchScript+"'"+strings.Join(commands, "' '")+"'")
}

func transaction(commands ...string) []string {
	return append(append([]string{"MULTI"}, commands...), "EXEC")
}

const (
	batchScript = `EVAL "local r = {} for i, c in ipairs(ARGV) do local w = {} for s in c:gmatch('%S+') do w[#w+1] = s end ` +
		`r[i] = redis.call(unpack(w)) end return r" 0 `
	vaultScript = `EVAL "local from, to = KEYS[1], KEYS[2] if redis.call('EXISTS', to) == 1 then from, to = to, from end ` +
		`redis.call('HINCRBY', from, 'n', ARGV[1]) redis.call('RENAME', from, to) return redis.call('DECRBY', KEYS[3], ARGV[1])" 3 left right cash `
	finishScript = `EVAL "local n = redis.call('LREM', KEYS[1], 0, ARGV[1]) redis.call('RPUSH', KEYS[2], ARGV[1]) return n" 2 active done `
	groupScript  = `EVAL "redis.pcall('XGROUP', 'CREATE', KEYS[1], 'g', 0, 'MKSTREAM') return 1" 1 events`
)

var bankReads = []string{"GET cash", "ZSCORE scores n", "HGET left n", "HGET right n"}

func (a *application) work() {
	if a.c.p.hasTier() && a.IntN(30) == 0 {
		a.flushDatabase()
		return
	}
	if (a.c.p.Set.Lights > 0 || a.c.p.hasTier()) && a.IntN(30) == 0 {
		a.flush()
		return
	}
	id, amount := a.unique(), 1+a.IntN(1000)
	switch a.IntN(7) {
	case 0:
		a.atomically(&call{object: "bank", kind: withdraw, arg: fmt.Sprint(amount)}, fmt.Sprint("DECRBY cash ", amount), fmt.Sprint("ZINCRBY scores ", amount, " n"))
	case 1:
		a.send(&call{object: "bank", kind: withdraw, arg: fmt.Sprint(amount)}, fmt.Sprint(vaultScript, amount))
	case 2, 3:
		a.send(&call{object: "jobs", kind: push, arg: id}, "LPUSH waiting "+id)
	case 4, 5:
		a.send(&call{object: "events", kind: push, arg: id}, "XADD events * job "+id)
	default:
		if a.c.p.Set.FullMemory {
			a.usePage()
		} else {
			a.rename(id)
		}
	}
}

func (a *application) inspect() {
	switch a.IntN(3) {
	case 0:
		a.read()
	case 1:
		a.send(&call{object: "bank", kind: read}, transaction(bankReads...)...)
	default:
		a.send(&call{object: "limiter", kind: read}, transaction("PTTL limiter", "GET limiter", "PTTL limiter")...)
	}
}

func (a *application) takeJob() {
	waits := time.Duration(a.IntN(3)) * 100 * time.Millisecond
	switch a.IntN(5) {
	case 0:
		a.consume()
	case 1, 2:
		a.moveJob(waits)
	default:
		a.readEvent(waits)
	}
}

func (a *application) moveJob(waits time.Duration) {
	request := "LMOVE waiting active RIGHT LEFT"
	if waits > 0 {
		request = fmt.Sprint("B", request, " ", waits.Seconds())
	}
	o := a.send(&call{object: "jobs", kind: claim, waits: waits}, request)
	if job := o.claimed(); job != "" && a.IntN(4) > 0 {
		a.send(&call{object: "jobs", kind: finish, arg: job}, finishScript+job)
	}
}

func (a *application) readEvent(waits time.Duration) {
	if !a.hasGroup {
		a.hasGroup = a.send(&call{object: "events", kind: update}, groupScript).answered()
	}
	if !a.hasGroup {
		return
	}
	request := "XREADGROUP GROUP g " + a.name + " COUNT 1"
	if waits > 0 {
		request += fmt.Sprint(" BLOCK ", waits.Milliseconds())
	}
	o := a.send(&call{object: "events", kind: claim, waits: waits}, request+" STREAMS events >")
	switch job := o.claimed(); {
	case job == "":
	case a.IntN(4) == 0:
		a.send(&call{object: "events", kind: update}, "XAUTOCLAIM events g "+a.name+" 0 0 JUSTID")
	default:
		a.send(&call{object: "events", kind: finish, arg: job}, "XACK events g "+strings.Fields(o.reply)[1])
	}
}

// claimed returns the job that a claim call received, or "".
func (o *call) claimed() string {
	if !o.answered() || o.reply == "nil" {
		return ""
	}
	return o.reply[strings.LastIndex(o.reply, " ")+1:]
}

// writeImpatiently hangs up after its timeout, and repeats the write on a new connection, as client libraries do.
func (a *application) writeImpatiently() {
	const attempts = 3
	a.timeout = a.c.p.Set.Timeout
	for range attempts {
		id, vacant, ran := a.unique(), a.c.endedPrimary(), a.life.pauses.Load() == 0
		o := a.send(&call{object: "ledger", kind: increment, arg: id}, ledgerTransaction(id)...)
		o.abandoned = errors.Is(o.err, os.ErrDeadlineExceeded)
		if !o.abandoned {
			return
		}
		// A paused process reads the command before it notices the closed connection, as Redis
		// would. The command may then run, so pauses are excluded.
		o.unreachable = vacant != 0 && a.c.endedPrimary() == vacant && ran && a.life.pauses.Load() == 0
	}
}

// endedPrimary returns the process that all nodes regard as the primary, if that process has
// terminated. Otherwise it returns 0.
func (c *cluster) endedPrimary() (ended cache.NodeID) {
	c.mu.Lock()
	// Nodes that are shutting down count as running.
	running := slices.DeleteFunc(slices.Clone(c.lives), func(l *incarnation) bool { return l.out.dead.Load() })
	c.mu.Unlock()
	for _, l := range running {
		process, _ := l.primary()
		leads := slices.ContainsFunc(l.replicator().Views.Hosts(), func(h replication.HostState) bool { return h.Self && h.Primary && !h.Restarted })
		if leads || (ended != 0 && process != ended) {
			return 0
		}
		ended = process
	}
	return ended
}
