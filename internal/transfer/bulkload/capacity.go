// SPDX-License-Identifier: Apache-2.0

package bulkload

import (
	"fmt"
	"maps"
	"slices"

	"lateral/internal/base/textfmt"
	"lateral/internal/storage/journal"
)

// A Plan describes how much an import is going to write to each region.
type Plan struct {
	Growth  map[string]Size // by region
	Sizes   map[string]Size // by region: all imported keys, including those that overwrite a key
	Clears  bool            // the regions in Growth are cleared first
	Evicts  bool            // elements with a TTL may be evicted
	Largest int64           // memory of the largest element, in bytes
}

// A CapacityError reports that the data of an import exceeds a limit, and what the operator can do
// about it.
type CapacityError struct{ Text, Remedy string }

func (e *CapacityError) Error() string { return e.Text }

func capacityError(remedy, format string, args ...any) error {
	return &CapacityError{fmt.Sprintf(format, args...), remedy}
}

func mebibytes(n int64) float64 { return float64(n) / (1 << 20) }

// Regions returns the sorted names of the regions that the plan writes to.
func (p *Plan) Regions() []string { return slices.Sorted(maps.Keys(p.Growth)) }

// Check returns a CapacityError unless the plan fits every node.
func (p *Plan) Check(reports []Report) error {
	for i := range reports {
		for _, region := range p.Regions() {
			if err := p.checkBounds(&reports[i], region, p.Growth[region]); err != nil {
				return err
			}
			if err := p.checkOwnLimit(&reports[i], region); err != nil {
				return err
			}
		}
		if err := p.checkMemory(&reports[i]); err != nil {
			return err
		}
	}
	return nil
}

// FitsAside reports whether every node can hold the imported keys in addition to its present keys,
// without evicting any. If spares is true, a sixteenth of the memory must also remain for the writes of
// clients. A very small import always fits.
func (p *Plan) FitsAside(reports []Report, spares bool) bool {
	for _, r := range reports {
		var needed int64
		for region, u := range r.Regions {
			if counted, _ := p.countedAfter(region, u); u.Limit > 0 && counted > u.Limit {
				return false
			}
			needed += p.Sizes[region].Memory + p.CopiedBySwitch(region, u).Memory
		}
		free := r.Limit - r.Used.Memory
		if spares {
			free -= r.Limit / 16
		}
		if r.Limit > 0 && needed > max(free, r.Limit/128) {
			return false
		}
	}
	return true
}

// CopiedBySwitch returns how much the switch to a region's stage has to copy at most.
func (p *Plan) CopiedBySwitch(region string, u Usage) Size {
	switch imported := p.Sizes[region]; {
	case p.Clears:
		return Size{}
	case journal.MovesStagedKeys(imported.Keys, u.Keys):
		return imported
	}
	return u.Size
}

// markerBytes is an upper bound for the size of the key that marks an unfinished import, as counted
// against MaxBytes.
const markerBytes = 32

// Markable returns the regions that can safely store the key that marks an unfinished import. They
// must have no tier, and capacity for one more key, so that the marker neither evicts a key nor is
// evicted.
func (p *Plan) Markable(reports []Report) []string {
	return slices.DeleteFunc(p.Regions(), func(region string) bool {
		growth := p.Growth[region]
		growth.Grow(Size{Keys: 1, Bytes: markerBytes}, Size{})
		return slices.ContainsFunc(reports, func(r Report) bool {
			return r.Regions[region].Tiered || p.checkBounds(&r, region, growth) != nil
		})
	})
}

// checkBounds returns a CapacityError if growth would take a region over its MaxObjects or MaxBytes on
// one node.
func (p *Plan) checkBounds(r *Report, region string, growth Size) error {
	u, stores := r.Regions[region]
	if !stores || u.Tiered {
		return nil
	}
	if p.Clears {
		u.Size = Size{}
	}
	tooMany := u.MaxKeys >= 0 && u.Keys+growth.Keys > u.MaxKeys
	switch {
	case tooMany && u.Keys == 0:
		return capacityError("raise its MaxObjects", "on %s, %s has MaxObjects=%d, and would get %d keys", textfmt.Host(r.Name), textfmt.Region(region), u.MaxKeys, growth.Keys)
	case tooMany:
		return capacityError("raise its MaxObjects, or replace its keys instead of adding to them",
			"on %s, %s has MaxObjects=%d, and would get %d more in addition to its %d keys", textfmt.Host(r.Name), textfmt.Region(region), u.MaxKeys, growth.Keys, u.Keys)
	case u.MaxBytes > 0 && u.Bytes+growth.Bytes > u.MaxBytes:
		return capacityError("raise its MaxBytes", "on %s, %s has MaxBytes=%d, and would have %d bytes", textfmt.Host(r.Name), textfmt.Region(region), u.MaxBytes, u.Bytes+growth.Bytes)
	}
	return nil
}

// countedAfter returns the bytes that will count against a database's own limit after the import.
// replaced reports whether the database will contain only imported keys.
func (p *Plan) countedAfter(region string, u Usage) (counted int64, replaced bool) {
	if p.Clears {
		u.Size = Size{}
	}
	growth := p.Growth[region]
	return u.Bytes + growth.Bytes + (u.Keys+growth.Keys)*u.KeyOverhead, u.Keys == 0
}

// checkOwnLimit returns a CapacityError if the import would make a database evict keys because of its
// own limit (maxmemory-dbN).
func (p *Plan) checkOwnLimit(r *Report, region string) error {
	u := r.Regions[region]
	evictable := p.Growth[region].Evictable > 0 || (!p.Clears && u.Evictable > 0)
	if u.Limit == 0 || u.Tiered || p.Evicts || !evictable {
		return nil
	}
	counted, replaced := p.countedAfter(region, u)
	if counted <= u.Limit || (replaced && counted <= u.Limit+p.allowedOvershoot(u.Limit)) {
		return nil
	}
	return capacityError("raise its maxmemory-dbN, or add --evict to evict keys",
		"%s would have %.1f MiB, and its own limit is %.1f MiB", textfmt.Region(region), mebibytes(counted), mebibytes(u.Limit))
}

// allowedOvershoot returns how far an import may exceed the limit of a node or database. Writes are
// rejected only once the limit is exceeded, so the backup of a full node is slightly larger than
// the limit, and must still be restorable.
func (p *Plan) allowedOvershoot(limit int64) int64 { return limit/128 + min(p.Largest, limit/16) }

// limitOf returns the memory limit to check against. A node lowers its limit by its current heap
// overhead (Report.Overhead). If the import replaces all data, the limit without that reduction
// applies.
func (p *Plan) limitOf(r *Report) int64 {
	if p.replacesAll(r) {
		return r.wholeLimit()
	}
	return r.Limit
}

func (r *Report) wholeLimit() int64 { return r.Limit + r.Overhead }

// usedAfter returns the memory that a node will use after the import.
func (p *Plan) usedAfter(r *Report) Size {
	after := r.Used
	for region, u := range r.Regions {
		if p.Clears || u.Tiered {
			after.Memory -= u.Memory
			after.Evictable -= u.Evictable
		}
		if !u.Tiered {
			after.Memory += p.Growth[region].Memory
			after.Evictable += p.Growth[region].Evictable
		}
	}
	return after
}

// replacesAll reports whether the import clears its regions, or the node is almost empty.
func (p *Plan) replacesAll(r *Report) bool { return p.Clears || r.Used.Memory < r.Limit/128 }

func (p *Plan) checkMemory(r *Report) error {
	after, limit := p.usedAfter(r), p.limitOf(r)
	most := limit + p.allowedOvershoot(limit)
	if limit == 0 || after.Memory <= limit || (p.replacesAll(r) && after.Memory <= most) {
		return nil
	}
	remedy := "raise its --maxmemory"
	// The data exceeds the limit, but evicting keys could make it fit. Unless the plan allows that,
	// suggest it.
	if after.permanent() <= most {
		if p.Evicts || after.Evictable <= 0 {
			return nil
		}
		remedy += ", or add --evict to evict keys that have a TTL"
	}
	return capacityError(remedy, "the data needs %.1f MiB, and the maxmemory of %s leaves %.1f MiB for data", mebibytes(after.Memory), textfmt.Host(r.Name), mebibytes(limit))
}

// Verify compares reports taken during an import with the reports from before it. It returns a
// CapacityError if a node has unexpectedly run out of memory or evicted keys, for example because its
// limit was lowered or another region grew.
func (p *Plan) Verify(before, now []Report) error {
	for _, r := range now {
		if limit := r.wholeLimit(); limit > 0 && r.Used.permanent() > limit+2*p.allowedOvershoot(limit) {
			return capacityError(raiseLimitsRemedy, "%s has run out of memory", textfmt.Host(r.Name))
		}
	}
	keepsRoom := p.capacityUnchanged(before, now)
	return findEvictions(before, now, func(region string, earlier, u Usage) bool {
		return p.Evicts || p.fillsDatabase(region, earlier, u) || (keepsRoom && !u.Tiered && u.Limit == earlier.Limit)
	})
}

const raiseLimitsRemedy = "raise its limits, or --maxmemory"

// Evictions returns a CapacityError if any region has evicted keys between two rounds of reports.
func Evictions(before, now []Report) error {
	return findEvictions(before, now, func(string, Usage, Usage) bool { return false })
}

func findEvictions(before, now []Report, expected func(region string, earlier, u Usage) bool) error {
	for _, r := range now {
		i := slices.IndexFunc(before, func(earlier Report) bool { return earlier.Name == r.Name })
		if i < 0 {
			continue
		}
		for region, u := range r.Regions {
			earlier := before[i].Regions[region]
			if u.Lost > earlier.Lost && !expected(region, earlier, u) {
				return capacityError(raiseLimitsRemedy, "on %s, %s is full, and has evicted keys: %d", textfmt.Host(r.Name), textfmt.Region(region), u.Lost-earlier.Lost)
			}
		}
	}
	return nil
}

// fillsDatabase reports whether a database is expected to evict keys, because the imported data
// alone is slightly over its limit. checkOwnLimit allows this, so that the backup of a full
// database can be restored.
func (p *Plan) fillsDatabase(region string, before, now Usage) bool {
	counted, replaced := p.countedAfter(region, before)
	return replaced && before.Limit > 0 && counted > before.Limit && now.Limit >= before.Limit
}

// capacityUnchanged reports whether the import replaces all data, and every node still has about
// the memory limit that the plan was checked against. In that case evictions are normal for a full
// cache, which evicts as its heap overhead varies, with or without an import. On a small host the
// overhead varies by a third of the limit, so the data size alone does not show whether a cache is
// full.
func (p *Plan) capacityUnchanged(before, now []Report) bool {
	limited := false
	for _, r := range now {
		i := slices.IndexFunc(before, func(earlier Report) bool { return earlier.Name == r.Name })
		if i < 0 || r.Limit == 0 {
			continue
		}
		limit := before[i].wholeLimit()
		if limit == 0 || r.wholeLimit() < limit-limit/8 || !p.replacesAll(&before[i]) {
			return false
		}
		limited = true
	}
	return limited
}
