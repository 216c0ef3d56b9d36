// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/replica"
)

// A Tier is what a member announces of its backing tier. A copy beside a tier lacks keys, and is refilled with a part of
// them. So a member subscribes only if its tier suits the primary's, and relays its commands until then.
type Tier struct {
	compatTier
	Name   string `json:"name,omitempty"`   // "" without a tier
	Evicts bool   `json:"evicts,omitempty"` // it drops keys from memory by itself
	Works  bool   `json:"works,omitempty"`  // it is connected with the servers
}

// admits reports whether a follower with a tier may copy from a primary with this one.
func (t Tier) admits(replica Tier) bool {
	if replica.Evicts && !t.Evicts {
		return false
	}
	return t.Name == "" || t.Name == replica.Name
}

// Tiers returns the tiers of the other members that hold keys or are about to, by their names.
func (r *MemberList) Tiers() map[string]Tier {
	r.core.mu.Lock()
	defer r.core.mu.Unlock()
	tiers := map[string]Tier{}
	for _, m := range r.members {
		if m.participates() && !m.witness && !m.state.Light && !r.core.View().HasRemoved(m.host) {
			tiers[m.peer.Name()] = m.state.Tier
		}
	}
	return tiers
}

// PostponeFor is Postpone for a wait outside the gate. Then around is called within a group, where resume calls the handler
// again unless the request has been withdrawn or sent back.
func (r *Request) PostponeFor(wait func(), around func(resume func())) {
	r.Postpone()
	e := r.executor
	go func() {
		wait()
		e.core.queue.push(executorJob{call: func() { around(func() { e.resume(r) }) }})
	}()
}

// Repeat has the origin send a parked request again. It has had no effect, and its withdraw is not called.
func (r *Request) Repeat() {
	delete(r.executor.core.queue.parked, r.requestKey)
	r.Defer()
}

// LogPosition tells the other copies what the backing tier has of a region. The caller is within a group that has a Term.
func (e *Executor) LogPosition(region, position string) {
	change := cache.Change{Op: cache.Remove, Region: region}
	change.Element.Value.Bytes = string(rune(replica.PositionMark)) + position
	e.core.log.Append(&change, "")
}

// AnswerDelayed is Answer with a reply that leaves only when wait has returned after the commit. The log has the reply
// all the same, so its origin finds it there if the primary changes meanwhile. wait may be nil.
func (r *Request) AnswerDelayed(reply []byte, wait func()) {
	if wait != nil {
		r.delayed, r.after = true, func() ([]byte, bool) {
			wait()
			return reply, true
		}
	}
	r.Answer(reply)
}

var errEqualize = errors.New("it holds other keys than the primary")

// FullSyncAll makes the other copies equal to the primary's, and returns when they are current again.
func (t *Term) FullSyncAll(ctx context.Context) error {
	l := t.lead
	l.core.update(func() {
		for _, f := range l.replicas {
			if f.feed != nil {
				l.requireFullSync(f, errEqualize)
			}
		}
	})
	return l.core.awaitView(ctx, math.MaxInt64, func() bool {
		return !l.HasAbsent() && !slices.ContainsFunc(slices.Collect(maps.Values(l.replicas)), func(f *replicaState) bool { return !f.complete })
	})
}

// SetTier announces the tier that is in force on this member.
func (b *Heartbeats) SetTier(t Tier) {
	b.core.mu.Lock()
	defer b.core.mu.Unlock()
	t.compatTier = ownCompatTier
	if b.core.state.Tier != t {
		b.core.state.Tier = t
		b.announce(time.Now(), false)
		b.core.wake()
	}
}
