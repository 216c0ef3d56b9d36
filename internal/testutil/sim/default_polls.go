// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

// This file has the workload of requests that may write, but mostly change nothing. A replica
// answers such a request from its own memory. Each reply shows the state of an object that other
// clients write, so the linearizability check notices a reply that is stale or premature.

const (
	countPollScript  = `EVAL "redis.call('DEL', KEYS[2]) return redis.call('GET', KEYS[1])" 2 count never`
	ledgerPollScript = `EVAL "redis.call('LPOP', KEYS[3]) return {redis.call('GET', KEYS[1]), redis.call('LLEN', KEYS[2])}" 3 n c:log never`
	queuePollScript  = `EVAL "redis.call('ZREMRANGEBYSCORE', KEYS[2], 0, 1) return redis.call('LPOP', KEYS[1])" 2 c:queue never`
	lockPollScript   = `EVAL "if redis.call('EXISTS', KEYS[1]) == 1 then return false end return redis.call('SET', KEYS[1], ARGV[1])" 1 lock `
)

func (a *application) poll() {
	var o *call
	switch a.IntN(7) {
	case 0:
		o = a.send(&call{object: "count", kind: read}, countPollScript)
	case 1:
		o = a.send(&call{object: "ledger", kind: read}, ledgerPollScript)
	case 2:
		o = a.send(&call{object: "queue", kind: pop}, queuePollScript)
	case 3:
		o = a.pollInPipeline()
	case 4:
		o = a.pollSession()
	default:
		o = a.pollLock()
	}
	if o != nil && o.answered() && o.began == o.ended {
		a.c.count("poll without a round trip")
	}
}

// pollInPipeline checks that a request sees a forwarded write that precedes it in its pipeline.
func (a *application) pollInPipeline() *call {
	key := "polled" + a.unique()
	o := a.send(ownWrite(), "EXPIRE "+key+" 60", "SET "+key+" x", "DEL "+key, "DEL never "+key)
	if o.answered() && o.reply != "0 OK 1 0" {
		a.c.reportViolation("order: within a pipeline: %s", o)
	}
	return o
}

// pollSession removes the session whose creation or removal began most recently. It returns nil if
// there is none.
func (a *application) pollSession() *call {
	key := a.c.ordered.session.Load()
	if key == nil {
		return nil
	}
	return a.send(&call{object: "session", kind: remove, arg: *key}, "DEL "+*key)
}

// pollLock tries to acquire the lock, or releases it. The client does not keep the lock for long,
// so that the other clients often see it change.
func (a *application) pollLock() *call {
	if token := a.holds; token != "" {
		a.holds = ""
		return a.send(&call{object: "lock", kind: release, arg: token}, "DELIFEQ lock "+token)
	}
	id := a.unique()
	o := a.send(&call{object: "lock", kind: acquire, arg: id}, lockPollScript+id)
	if o.reply == "OK" {
		a.holds = id
	}
	return o
}
