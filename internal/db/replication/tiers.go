// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/replica"
)

// A Tier describes a host's backing tier. A host with a tier may hold only some of the keys in
// memory, so a full sync from it transfers only those. A replica therefore subscribes only if its
// tier is compatible with the primary's, and relays its commands until then.
type Tier struct {
	Name   string `json:"name,omitempty"`   // "" without a tier
	Evicts bool   `json:"evicts,omitempty"` // the host drops keys from memory on its own
	Works  bool   `json:"works,omitempty"`  // the host is connected to the tier's servers
}

// admits reports whether a primary with tier t can serve a replica with the given tier.
func (t Tier) admits(replica Tier) bool {
	if replica.Evicts && !t.Evicts {
		return false
	}
	return t.Name == "" || t.Name == replica.Name
}

// Tiers returns the tiers of the other linked hosts that hold data or are about to, by host name.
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

// PostponeFor sets the request aside, and calls wait in a new goroutine, outside the command lock.
// When wait returns, the second function is called under the command lock, within a group. It
// receives a function resume, which runs the request's handler again unless the request has been
// withdrawn or returned meanwhile.
func (r *Request) PostponeFor(wait func(), around func(resume func())) {
	r.Postpone()
	e := r.executor
	go func() {
		wait()
		e.core.queue.push(executorJob{call: func() { around(func() { e.resume(r) }) }})
	}()
}

// Repeat returns a waiting request (see Park) to its host, which sends it again. The request must
// have had no effect. The withdraw function given to Park is not called.
func (r *Request) Repeat() {
	delete(r.executor.core.queue.parked, r.requestKey)
	r.Defer()
}

// LogPosition logs how much of a region the backing tier has stored, for the replicas to read. It
// must be called within a group that has a Term.
func (e *Executor) LogPosition(region, position string) {
	change := cache.Change{Op: cache.Remove, Region: region}
	change.Element.Value.Bytes = string(rune(replica.PositionMark)) + position
	e.core.log.Append(&change, "")
}

// AnswerDelayed answers the request, but sends the reply only after the commit and after wait has
// returned. The reply is still recorded in the log, so the origin finds it there if the primary
// changes meanwhile. wait may be nil.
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

// FullSyncAll gives every replica that is following the log a full sync, and waits until all data
// hosts are in sync again.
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

// SetTier announces the tier that this host uses.
func (b *Heartbeats) SetTier(t Tier) {
	b.core.mu.Lock()
	defer b.core.mu.Unlock()
	if b.core.state.Tier != t {
		b.core.state.Tier = t
		b.announce(time.Now(), false)
		b.core.wake()
	}
}
