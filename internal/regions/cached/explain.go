// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/store"
)

// Known returns diagnostic information about a key on this node, including whether memory is being
// bypassed.
func (m *Region) Known(now int64, key string) cache.Known {
	k := m.Region.Known(now, key)
	if m.Outage != nil {
		k.Outage = m.Outage.policy
		k.Bypassed = m.bypass()
	}
	if s := m.Strict; s != nil {
		k.Strict, k.Bypassed = true, m.bypass()
		k.Lease = s.Left().Milliseconds()
	}
	return k
}

// Reasons returns sentences for the user that explain what a get of the key would find, and why.
func Reasons(x *cache.Explanation) (why []string) {
	say := func(format string, args ...any) { why = append(why, fmt.Sprintf(format, args...)) }
	own := &x.Held[0].Known
	switch {
	case !own.Hidden.IsZero():
		say("found: a local-only value (%s), which peers do not see", own.Hidden)
	case own.Bypassed && own.Strict:
		say("memory is bypassed: the region is strict and a lease is missing")
	case own.Bypassed:
		say("memory is bypassed: a link is down or slow, and WhenLinkDown=%s", own.Outage)
	default:
		say("%s", ownReason(own))
	}
	if own.Held {
		say("locked by a running Update; not cached until it ends")
	}
	if coherence.Mode(x.Mode).Invalidated() {
		why = append(why, invalidReasons(own)...)
	}
	if coherence.Mode(x.Mode).Replicated() {
		why = append(why, replicaReasons(x)...)
	}
	for i := range x.Held {
		if h := &x.Held[i]; h.Refused != nil {
			say("%s refused %s at %s: %s", textfmt.Host(h.Member), h.Refused.Stamp, h.Refused.At.Format(time.TimeOnly), h.Refused.Why)
		}
		if h := &x.Held[i]; h.Err != "" {
			say("%s could not be asked: %s", textfmt.Host(h.Member), h.Err)
		}
	}
	return why
}

// ownReason describes what a get on this node finds in memory.
func ownReason(k *cache.Known) string {
	switch {
	case k.FloorAt.Compare(k.Stamp) > 0:
		return fmt.Sprintf("not found: %s at %s is newer than any copy", k.Floor, k.FloorAt)
	case k.State == cache.KnownTombstone:
		return "not found: the key was removed"
	case k.State == cache.KnownForgotten:
		return "not found here: removed locally. The next write restores it"
	case k.State == cache.KnownExpired:
		return "not found: expired"
	case k.State == cache.KnownAbsent:
		return "not in memory: never stored, removed, evicted or expired"
	case k.Left > 0:
		return fmt.Sprintf("found in memory; expires in %s (an access resets only the idle time)", k.Left.Round(time.Millisecond))
	}
	return "found in memory"
}

func invalidReasons(k *cache.Known) (why []string) {
	why = append(why, "invalidated region: each node caches its own copy, with its own version")
	if k.Invalid > 0 {
		why = append(why, fmt.Sprintf("last invalidated at %s (or a key with the same hash): loads that began earlier are not cached",
			time.UnixMilli(k.Invalid).UTC().Format(time.RFC3339Nano)))
	}
	if k.Strict && !k.Bypassed {
		why = append(why, fmt.Sprintf("the region is strict: its leases last another %s", time.Duration(k.Lease)*time.Millisecond))
	}
	return why
}

// replicaReasons describes which hosts have the newest version of the key, and how long its
// tombstone is kept.
func replicaReasons(x *cache.Explanation) (why []string) {
	newest, holders, lack := cache.Stamp{}, 0, ""
	for i := range x.Held {
		if k := &x.Held[i].Known; k.Newest().Compare(newest) > 0 {
			newest = k.Newest()
		}
	}
	for i := range x.Held {
		switch h := &x.Held[i]; {
		case h.Err != "":
		case h.Newest() == newest:
			holders++
		default:
			lack += " " + textfmt.Host(h.Member)
		}
	}
	if newest.IsZero() {
		return []string{"no host that answered has the key"}
	}
	why = append(why, fmt.Sprintf("%s is the newest known version: %d of %d hosts have it", newest, holders, len(x.Held)))
	if lack != "" {
		why = append(why, "not (yet) on:"+lack+" (in transit, or missing: lateral verify shows which)")
	}
	own := &x.Held[0].Known
	if newest.Time <= own.Stable {
		why = append(why, "replicated to all hosts up to this version: no tombstones that old are kept")
	} else if own.Removed() {
		why = append(why, fmt.Sprintf("tombstone kept until all hosts have it (at most %s)", retentionText(own.Retention)))
	}
	return why
}

// retentionText prints long times in days: 90 days, not 2160h0m0s.
func retentionText(millis int64) string {
	const day = 24 * time.Hour
	d := time.Duration(millis) * time.Millisecond
	if d < 2*day {
		return d.String()
	}
	return fmt.Sprintf("%d days", (d+day-1)/day)
}

// CapacityReasons points to eviction as a likely cause when a key is absent.
func CapacityReasons(s *cache.RegionStatus, own *cache.Known) []string {
	if own.State != cache.KnownAbsent || s.Stats.Evictions == 0 {
		return nil
	}
	reason := fmt.Sprintf("the %s has been full: %d evicted since the start", textfmt.NounsFor(s.Region).Region(), s.Stats.Evictions)
	if s.MaxObjects >= 0 {
		reason += fmt.Sprintf(" (MaxObjects=%d)", s.MaxObjects)
	}
	return []string{reason}
}

// DiskReasons describes what each of the region's disks holds for a key.
func (m *Region) DiskReasons(key string) (why []string) {
	for _, d := range m.Disks {
		switch e, state := d.Look(key); state {
		case cache.KnownLive:
			why = append(why, fmt.Sprintf("disk %s has the value of %s (%d bytes): a get that finds nothing in memory returns it, unless a removal is newer", d.name, e.Stamp, e.Value.Size()))
		case cache.KnownExpired:
			why = append(why, fmt.Sprintf("disk %s has a value of %s that has expired: it is not served", d.name, e.Stamp))
		case cache.KnownTombstone:
			why = append(why, fmt.Sprintf("disk %s has a removal at %s", d.name, e.Stamp))
		default:
			why = append(why, fmt.Sprintf("disk %s does not have the key", d.name))
		}
	}
	return why
}

// QueryableTiers returns the region's remote tiers.
func (m *Region) QueryableTiers() (tiers []QueryableTier) {
	for _, t := range m.Tiers {
		tiers = append(tiers, QueryableTier{t.name, t.Status().Servers, t.Look})
	}
	return tiers
}

// LookTiers queries tiers for a key in parallel. The results arrive on the returned channel.
func LookTiers(ctx context.Context, now int64, key string, tiers []QueryableTier) <-chan []cache.TierHolding {
	out := make(chan []cache.TierHolding, 1)
	go func() {
		held := make([]cache.TierHolding, len(tiers))
		var all sync.WaitGroup
		for i, t := range tiers {
			all.Go(func() { held[i] = t.look(ctx, now, key) })
		}
		all.Wait()
		out <- held
	}()
	return out
}

// A QueryableTier is a remote or backing tier that LookTiers can query.
type QueryableTier struct {
	Name, Servers string
	Read          func(ctx context.Context, key string) (e cache.Element, state cache.KnownState, waits bool, err error)
}

func (t QueryableTier) look(ctx context.Context, now int64, key string) cache.TierHolding {
	h := cache.TierHolding{Name: t.Name, Servers: t.Servers}
	e, state, waits, err := t.Read(ctx, key)
	if err != nil {
		h.Err = err.Error()
		return h
	}
	h.State, h.Stamp, h.Waiting = state, e.Stamp, waits
	if state == cache.KnownLive || state == cache.KnownExpired {
		store.Describe(&h.Known, now, &e)
	}
	return h
}

// TierReasons describes what each remote tier holds for a key.
func TierReasons(tiers []cache.TierHolding) (why []string) {
	for i := range tiers {
		h := &tiers[i]
		where := fmt.Sprintf("remote tier %s (%s)", h.Name, h.Servers)
		if h.Waiting {
			where = fmt.Sprintf("the queue for %s, which has not received it yet,", where)
		}
		switch {
		case h.Err != "":
			why = append(why, fmt.Sprintf("%s could not be asked: %s", where, h.Err))
		case h.State == cache.KnownLive:
			why = append(why, fmt.Sprintf("%s has the value of %s (%d bytes): a get that finds nothing in the earlier tiers returns it, unless a removal is newer", where, h.Stamp, h.Bytes))
		case h.State == cache.KnownExpired:
			why = append(why, fmt.Sprintf("%s has a value of %s that has expired: it is not served", where, h.Stamp))
		case h.State == cache.KnownTombstone:
			why = append(why, fmt.Sprintf("%s has a removal at %s or later: its value is not served", where, h.Stamp))
		default:
			why = append(why, fmt.Sprintf("%s does not have the key", where))
		}
	}
	return why
}
