// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/role"
)

func (v *verification) markUnreachable(member *cache.VerifyMember, err error) {
	member.Why = err.Error()
	v.addReason("%s could not be asked: %s", member.Name, member.Why)
}

func (v *verification) addReason(format string, args ...any) {
	v.Why = append(v.Why, fmt.Sprintf(format, args...))
}

// memberKnowledge holds what one member knows about the keys that appear to differ, or why the
// member could not be asked.
type memberKnowledge struct {
	byKey map[string]cache.Known
	err   error
}

// checkSuspects finds out which of the keys that appear to differ really do. It queries all
// members, waits for the writes in flight to be replicated, and queries again.
func (v *verification) checkSuspects(ctx context.Context) {
	keys := slices.Sorted(maps.Keys(v.suspects))
	first := v.queryMembers(ctx, keys)
	keys = slices.DeleteFunc(keys, func(k string) bool { return len(membersLacking(k, first, nil)) == 0 })
	if len(keys) == 0 || v.recordFailures(first) {
		return
	}
	if errs := v.awaitReplication(ctx); len(errs) > 0 {
		v.Why = append(v.Why, errs...)
		return
	}
	second := v.queryMembers(ctx, keys)
	if v.recordFailures(second) {
		return
	}
	for _, k := range keys {
		if without := membersLacking(k, second, first); len(without) > 0 {
			v.Differences = append(v.Differences, v.difference(k, second, without))
		}
	}
}

// recordFailures records the members that could not be asked, and reports whether there were any.
func (v *verification) recordFailures(t []memberKnowledge) (some bool) {
	for i, k := range t {
		if k.err != nil && v.Members[i].Why == "" {
			v.markUnreachable(&v.Members[i], k.err)
		}
		some = some || k.err != nil
	}
	return some
}

// queryMembers asks all members what they know about keys. The result holds this node first,
// followed by the peers in the order of v.links.
func (v *verification) queryMembers(ctx context.Context, keys []string) []memberKnowledge {
	out := make([]memberKnowledge, 1+len(v.links))
	var all sync.WaitGroup
	all.Go(func() {
		out[0].byKey = map[string]cache.Known{}
		own, now := v.r.(KeyInspector), v.in.c.Now().UnixMilli()
		for _, k := range keys {
			out[0].byKey[k] = own.Known(now, k)
		}
	})
	for i, l := range v.links {
		all.Go(func() { out[1+i].byKey, out[1+i].err = v.in.askKnown(ctx, l, v.Region, keys) })
	}
	all.Wait()
	return out
}

// awaitReplication waits until every member's earlier writes have been replicated. It returns a
// reason for each member that could not confirm this.
func (v *verification) awaitReplication(ctx context.Context) (why []string) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout+time.Second)
	defer cancel()
	errs := make([]error, 1+len(v.links))
	var all sync.WaitGroup
	all.Go(func() { _, errs[0] = v.in.answer(ctx, role.Full, &request{Kind: kindSettle}) })
	for i, l := range v.links {
		all.Go(func() { _, errs[1+i] = v.in.inspect(ctx, l, request{Kind: kindSettle}) })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			why = append(why, "not all writes of "+v.Members[i].Name+" have reached every node: "+err.Error())
		}
	}
	return why
}

// membersLacking returns the indexes of the members that are missing the newest version of a key,
// which another member holds. It compares the members' current answers. If earlier answers are
// given too, it returns only members whose state has not changed in between.
func membersLacking(key string, now, before []memberKnowledge) (without []int) {
	top := cache.Stamp{}
	past := before
	if past == nil {
		past = now
	}
	// Find the newest version that any member held at the first query.
	for _, t := range past {
		if k := t.byKey[key]; k.State != cache.KnownExpired && k.State != cache.KnownForgotten && k.Newest().Compare(top) > 0 {
			top = k.Newest()
		}
	}
	for i, t := range now {
		k, old := t.byKey[key], past[i].byKey[key]
		// A collection can differ even though the stamps are equal.
		if k.Stamp == old.Stamp && k.Checksum == old.Checksum && slices.ContainsFunc(now, func(o memberKnowledge) bool { return contentsDiffer(k, o.byKey[key]) }) {
			without = append(without, i)
			continue
		}
		// Skip a member that is up to date, or whose state changed between the two queries.
		if !k.Newest().Before(top) || k.Newest() != old.Newest() || k.State != old.State {
			continue
		}
		if slices.ContainsFunc(now, func(o memberKnowledge) bool { h := o.byKey[key]; return supersedes(&h, &k, top) }) {
			without = append(without, i)
		}
	}
	return without
}

// contentsDiffer reports whether two replicas of a collection have the same stamp but different
// contents. Either replica may be missing a change.
func contentsDiffer(a, b cache.Known) bool {
	return a.Stamp == b.Stamp && a.Checksum != b.Checksum && a.Checksum != 0 && b.Checksum != 0
}

// supersedes reports whether one member's state of a key, h, shows that another member with the
// state behind is missing something. That requires h to be a value or a removal that is at least as
// new as the stamp top.
func supersedes(h, behind *cache.Known, top cache.Stamp) bool {
	switch {
	case h.Newest().Before(top), h.State == cache.KnownForgotten, h.State == cache.KnownExpired:
		return false
	case h.State == cache.KnownTombstone && hasEnded(behind):
		return false
	case h.Removed():
		holds := behind.State == cache.KnownLive
		// A missing tombstone matters only if the member still has the value, or if the tombstone
		// is too new to have been purged.
		return holds || h.Newest().Time > behind.Stable
	}
	return h.State == cache.KnownLive
}

// hasEnded reports whether an element has expired or was removed. Each member drops an expired
// element only when it next encounters it, so the tombstones may appear at different times and have
// different stamps.
func hasEnded(k *cache.Known) bool {
	return k.State == cache.KnownExpired || k.State == cache.KnownTombstone
}

func (v *verification) difference(key string, t []memberKnowledge, without []int) cache.Difference {
	d := cache.Difference{KeyName: cache.NameKey(key), Raw: key}
	for i, k := range t {
		h := cache.Holding{Member: v.Members[i].Name, Own: i == 0, Known: k.byKey[key]}
		h.Writer = v.in.memberList.WriterName(h.Stamp.Node)
		d.Held = append(d.Held, h)
	}
	for _, i := range without {
		d.Lacked = append(d.Lacked, v.Members[i].Name)
	}
	return d
}
