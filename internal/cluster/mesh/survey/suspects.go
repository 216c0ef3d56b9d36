// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/role"
)

func (v *verification) markUnreachable(member *cache.VerifyMember, err error) {
	member.Why = err.Error()
	v.addReason("%s could not be asked: %s", member.Name, member.Why)
}

func (v *verification) addReason(format string, args ...any) {
	v.Why = append(v.Why, fmt.Sprintf(format, args...))
}

// memberKnowledge is what one member knows of the suspects, or why it could not be asked.
type memberKnowledge struct {
	byKey map[string]cache.Known
	err   error
}

// checkSuspects asks all members about the suspects, waits, and asks again.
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

// recordFailures records the members that could not be asked, and reports whether there are any.
func (v *verification) recordFailures(t []memberKnowledge) (some bool) {
	for i, k := range t {
		if k.err != nil && v.Members[i].Why == "" {
			v.markUnreachable(&v.Members[i], k.err)
		}
		some = some || k.err != nil
	}
	return some
}

// queryMembers asks all members what they know of keys: this node first, then the links.
func (v *verification) queryMembers(ctx context.Context, keys []string) []memberKnowledge {
	out := make([]memberKnowledge, 1+len(v.links))
	var all sync.WaitGroup
	all.Go(func() {
		out[0].byKey = map[string]cache.Known{}
		own, now := v.r.(Knower), v.in.c.Now().UnixMilli()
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

// awaitReplication waits until everything that any member wrote before is replicated, and returns the
// reasons why that could not be confirmed.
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
			why = append(why, "not all that "+v.Members[i].Name+" wrote has arrived everywhere: "+err.Error())
		}
	}
	return why
}

// membersLacking returns the members without the newest element of a key that another member holds.
// With the answers from before, it returns only members whose state has not changed since.
func membersLacking(key string, now, before []memberKnowledge) (without []int) {
	top := cache.Stamp{}
	past := before
	if past == nil {
		past = now
	}
	for _, t := range past {
		if k := t.byKey[key]; k.State != cache.KnownExpired && k.State != cache.KnownForgotten && k.Newest().Compare(top) > 0 {
			top = k.Newest()
		}
	}
	for i, t := range now {
		k, old := t.byKey[key], past[i].byKey[key]
		if k.Stamp == old.Stamp && k.Checksum == old.Checksum && slices.ContainsFunc(now, func(o memberKnowledge) bool { return contentsDiffer(k, o.byKey[key]) }) {
			without = append(without, i)
			continue
		}
		if !k.Newest().Before(top) || k.Newest() != old.Newest() || k.State != old.State {
			continue
		}
		if slices.ContainsFunc(now, func(o memberKnowledge) bool { h := o.byKey[key]; return supersedes(&h, &k, top) }) {
			without = append(without, i)
		}
	}
	return without
}

// contentsDiffer reports whether two copies of a collection have one stamp and different members.
// Either may lack a change.
func contentsDiffer(a, b cache.Known) bool {
	return a.Stamp == b.Stamp && a.Checksum != b.Checksum && a.Checksum != 0 && b.Checksum != 0
}

// supersedes reports whether a member holds something of a key, at least as new as top, that the
// other lacks and should have.
func supersedes(h, lacks *cache.Known, top cache.Stamp) bool {
	switch {
	case h.Newest().Before(top), h.State == cache.KnownForgotten, h.State == cache.KnownExpired:
		return false
	case h.State == cache.KnownTombstone && hasEnded(lacks):
		return false
	case h.Removed():
		holds := lacks.State == cache.KnownLive
		return holds || h.Newest().Time > lacks.Stable // older tombstones may be purged already
	}
	return h.State == cache.KnownLive
}

// hasEnded reports whether a member holds an element that has expired or was removed. Each member
// drops an expired element when it next meets it, so its tombstone may come later or have another stamp.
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
