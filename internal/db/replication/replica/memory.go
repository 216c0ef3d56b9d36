// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
)

// The primary admits a write only if it fits on the in-sync replicas. But other hosts follow the
// log too, and memory that was free at the last heartbeat may be in use now. So a subscription
// checks its own host's memory before it allocates. It does so before the write reaches the log or
// the keys, which leaves the data intact after a refusal.

// A Refusal is the error that ends a subscription whose host has no memory for the next write. It
// wraps the error of Target.Admit.
type Refusal struct{ Cause error }

func (r Refusal) Error() string { return r.Cause.Error() }

func (r Refusal) Unwrap() error { return r.Cause }

const (
	// MinRefusedSize is the size from which a write may be refused. A smaller write fits into the
	// reserve that a host leaves below the system's memory limit, and is not worth the loss of an
	// in-sync replica.
	MinRefusedSize = 4 << 20
	// checkStep is how many bytes may be allocated between two memory checks.
	checkStep = 1 << 20
)

// A memoryForecast estimates how much memory it will take to apply the records that have been
// received.
type memoryForecast struct {
	bytes    int
	admitted int // no further check is needed until the estimate exceeds this value
	// rebuilt holds the largest Target.EffectCost for each key. Each of many APPENDs to one key
	// reports the size of the whole string, but that string exists only once.
	rebuilt map[string]int
	// applied is the estimate for the records that were applied since the last Target.CheckGrowth.
	applied int
}

// reset starts the forecast for the next records, when the earlier records are applied.
func (f *memoryForecast) reset() { *f = memoryForecast{applied: f.applied + f.bytes} }

// checkMemory adds a record to the forecast, and returns an error if this host has no memory for
// it.
func (s *Subscription) checkMemory(c *cache.Change, head string) error {
	f, value := &s.forecast, &c.Element.Value
	// Small writes add up, and one frame can hold thousands of records that each copy a large value.
	if f.applied >= checkStep {
		f.applied = 0
		if err := s.target.CheckGrowth(); err != nil {
			return err
		}
	}
	// gathered is the size of a buffer for a long value, which is allocated right away and becomes
	// the stored value.
	gathered := 0
	if changelog.IsPart(c) {
		gathered = s.forecastPart(c)
	} else {
		f.bytes += len(head) + len(value.Bytes)
	}
	if c.Op == cache.Put && (value.Form == changelog.FormPatch || value.Form == changelog.FormCopy) {
		s.forecastEffect(*c)
	}
	// Skip the check for small writes, and for growth that the last check has already covered.
	needed := f.bytes + gathered
	if needed < MinRefusedSize || (gathered == 0 && f.bytes <= f.admitted) {
		if gathered > 0 {
			s.target.Prepare(gathered)
		}
		return nil
	}
	f.admitted = f.bytes + checkStep
	return s.target.Admit(needed + checkStep)
}

// forecastPart adds one part of a long value to the forecast. If it is the first part, and a buffer
// for the whole value is about to be allocated, it returns the size of that buffer.
func (s *Subscription) forecastPart(c *cache.Change) (gathered int) {
	f, value := &s.forecast, &c.Element.Value
	size, first := changelog.FirstPart(c.Hash)
	// The members of a collection are copied out of the record, which takes its size again.
	if value.Form == changelog.FormOperations {
		f.bytes += size
	}
	if !first {
		return 0
	}
	s.log.partsBegin = strings.Clone(value.Bytes[:min(len(value.Bytes), binary.MaxVarintLen64)])
	if s.undecoded.isEmpty() {
		return size
	}
	f.bytes += size // a long group keeps the parts, and joins them when it is applied
	return 0
}

// forecastEffect adds the size of the string that a patch or a copy record will create.
func (s *Subscription) forecastEffect(c cache.Change) {
	f := &s.forecast
	if changelog.IsPart(&c) {
		c.Element.Value.Bytes = s.log.partsBegin
	}
	cost, counted := s.target.EffectCost(c), f.rebuilt[c.Element.Key]
	if _, source, copies := changelog.SourceOf(&c); copies {
		cost = max(cost, s.unappliedSize(source))
	}
	if cost <= counted {
		return
	}
	if f.rebuilt == nil {
		f.rebuilt = map[string]int{}
	}
	f.rebuilt[strings.Clone(c.Element.Key)] = cost
	f.bytes += cost - counted
}

// unappliedSize estimates the length of the string that the staged records will store under key.
// Target.EffectCost cannot see that string yet.
func (s *Subscription) unappliedSize(key string) int {
	size := s.forecast.rebuilt[key]
	for i := range s.staged {
		c := &s.staged[i].Change
		if c.Element.Key != key || c.Element.Value.Form != cache.FormBytes {
			continue
		}
		whole, _ := changelog.FirstPart(c.Hash) // 0 unless the value came in parts
		size = max(size, whole, len(c.Element.Value.Bytes))
	}
	return size
}
