// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/storage/limits"
)

// These constants divide up the memory limit. In addition to the data, the limit must cover the
// executable, the runtime's tables (3%), the buffers of logs and clients, and the garbage between
// two collections.
const (
	dataPercent  = 84
	dataReserve  = 18 << 20 // bytes subtracted from the share that dataPercent gives
	smallReserve = 32 << 20 // bytes of a small limit that are set aside for things other than data

	// programReserve is the memory that a process uses outside the Go runtime: the resident part of
	// the executable. With a small memory limit, that would leave nothing for garbage, so the
	// process may exceed the limit by the fraction 1/toleratedExcess.
	programReserve, toleratedExcess = 12 << 20, 16
	// Part of a system limit is left unused: systemReserve bytes plus the fraction 1/systemPart.
	// Such a limit also counts page tables, socket buffers, and file pages that have not been
	// written yet.
	systemReserve, systemPart = 12 << 20, 48
	// Only cappedPercent of a resource limit (ulimit) is used, because that limit also counts the
	// free pages that lie between pages in use.
	cappedPercent = 90
	// A large command may grow the process to burstFactor times the memory limit, plus burstBytes.
	burstFactor, burstBytes = 3, 256 << 20
)

// memoryBounds holds the limits that the system imposes on this process: RAM, cgroups and resource
// limits.
type memoryBounds []sysinfo.MemoryBound

// usable returns the largest memory limit that fits within a system bound. Address space that the
// process has already reserved (b.Reserved) reduces it. A tenth of the bound is left unused anyway,
// so only the reservations beyond that tenth are subtracted.
func usable(b sysinfo.MemoryBound) int64 { return b.Bytes - max(b.Reserved-b.Bytes/10, 0) }

// tightest returns the bound that is reached first, or the zero value if there is none.
func (all memoryBounds) tightest() (least sysinfo.MemoryBound) {
	for _, b := range all {
		if least.Bytes == 0 || usable(b) < usable(least) {
			least = b
		}
	}
	return least
}

// defaultLimit returns the default memory limit, and a description of where it comes from. A bound
// that was set for this process alone may be used in full. Without one, half of the RAM is left for
// the application on the same host.
func (all memoryBounds) defaultLimit() (limit int64, from string) {
	tightest := all.tightest()
	if tightest.Bytes == 0 {
		return 0, "no memory limit is known on this system"
	}
	limit, from = usable(tightest), tightest.Source
	var ram, own int64 = 0, math.MaxInt64
	for _, b := range all {
		if b.Source == sysinfo.SourceRAM {
			ram = b.Bytes
		} else if !b.Shared {
			own = min(own, usable(b))
		}
	}
	if ram > 0 && own >= ram && limit > ram/2 {
		limit, from = ram/2, "half of the RAM"
	}
	return max(limit&^(1<<20-1), ccf.MinMemory), from
}

// parseFlag parses --maxmemory: a size, or a percentage of the tightest bound.
func (all memoryBounds) parseFlag(text string) (int64, error) {
	number, relative := strings.CutSuffix(text, "%")
	if !relative {
		return ccf.ParseMemory(text)
	}
	percent, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	inRange := percent > 0 && percent <= 100
	if err != nil || !inRange {
		return 0, fmt.Errorf("%q is not a percentage above 0 and up to 100", text)
	}
	whole := usable(all.tightest())
	if whole <= 0 {
		return 0, errors.New("the memory of this system is not known: write a size, such as 512M")
	}
	limit := int64(float64(whole) * percent / 100)
	if limit < ccf.MinMemory {
		return 0, fmt.Errorf("%s of %s is too small: a host needs %s", text, console.Bytes(whole), console.Bytes(ccf.MinMemory))
	}
	return limit, nil
}

// choose returns the memory limit and its origin: the flag if given, else the ccf files, else the
// default.
func (all memoryBounds) choose(flag string, c *ccf.Config) (limit int64, from string, err error) {
	switch {
	case flag != "":
		limit, err = all.parseFlag(flag)
		if err != nil {
			return 0, "", fmt.Errorf("--maxmemory: %w", err)
		}
		return limit, "--maxmemory", nil
	case c.MaxMemory != nil:
		return *c.MaxMemory, "lateral.MaxMemory", nil
	}
	limit, from = all.defaultLimit()
	return limit, from, nil
}

// mappable returns how many bytes the resource limits (ulimit) leave for the Go runtime to map,
// after the address space that is already reserved. It returns 0 if there are no such limits.
func (all memoryBounds) mappable() (least int64) {
	for _, b := range all {
		room := max(b.Bytes-b.Reserved, 1)
		if b.Reserved > 0 && (least == 0 || room < least) {
			least = room
		}
	}
	return least
}

// nearResourceLimit reports whether a memory limit is more than half of what the resource limits
// allow.
func (all memoryBounds) nearResourceLimit(limit int64) bool {
	room := all.mappable()
	return room > 0 && room/2 < limit
}

// withSafetyMargin lowers a memory limit to 90% of the bound at which the system kills the process,
// so that commands have working memory.
//
// A limit that exceeds the bound is only lowered to the bound itself, without a margin. The data
// files of an earlier release may hold that many keys.
func (all memoryBounds) withSafetyMargin(limit int64) int64 {
	if bound := usable(all.tightest()); limit <= bound {
		return min(limit, bound-bound/10)
	}
	return all.clamp(limit)
}

// clamp reduces a limit to what the system allows.
func (all memoryBounds) clamp(limit int64) int64 {
	if b := all.tightest(); b.Bytes > 0 {
		return min(limit, max(b.Bytes, ccf.MinMemory))
	}
	return limit
}

// dataLimit returns how many bytes of a memory limit are available for keys.
func (all memoryBounds) dataLimit(limit int64) int64 {
	least := limits.DataShare(all.clamp(limit))
	if all.nearResourceLimit(limit) || os.Getenv("GOMEMLIMIT") != "" {
		return least
	}
	limit = all.withSafetyMargin(limit)
	return max(min(limit/100*dataPercent-dataReserve, limit-smallReserve), least)
}

// plan returns the heap sizes for a memory limit. machineRAM is the RAM that this process currently
// has or can get. cgroupBytes is the most that it can use in its cgroups, given what other
// processes use there.
func (all memoryBounds) plan(limit, machineRAM, cgroupBytes int64) heapPlan {
	if limit == 0 {
		return heapPlan{usual: math.MaxInt64, ceiling: math.MaxInt64}
	}
	p := heapPlan{limit: min(all.clamp(limit), math.MaxInt64/(2*burstFactor)), data: all.dataLimit(limit), mappable: all.mappable()}
	allowed := burstFactor*p.limit + burstBytes
	// A large command may use only half of the RAM beyond the limit; the rest is left to an
	// application on the same machine. A minimum always applies, so that the application cannot
	// force this process to evict keys.
	allowed = min(allowed, p.limit+max((machineRAM-p.limit)/2, p.limit/8+2*systemReserve))
	if bound := usable(all.tightest()); bound > 0 {
		allowed = min(allowed, max(min(bound, cgroupBytes), ccf.MinMemory))
	}
	p.ceiling = allowed - min(systemReserve+allowed/systemPart, allowed/6)
	if p.mappable > 0 {
		p.ceiling = min(p.ceiling, max(p.mappable, ccf.MinMemory)/100*cappedPercent)
	}
	p.usual = min(p.limit, p.limit+p.limit/toleratedExcess-programReserve, p.ceiling-p.ceiling/10)
	return p
}

// adoptLimit tunes the garbage collector to a memory limit, and logs the limit. GOMEMLIMIT takes
// precedence.
func (v *service) adoptLimit(limit int64, from string) {
	own := os.Getenv("GOMEMLIMIT")
	v.heap.setLimit(limit)
	if limit == 0 {
		v.log.Info("no memory limit", "from", from)
		return
	}
	attrs := []any{"maxmemory", console.Bytes(limit), "from", from, "for_data", console.Bytes(v.bounds.dataLimit(limit))}
	if own != "" {
		attrs = append(attrs, "GOMEMLIMIT", own)
	}
	v.log.Info("memory limit", attrs...)
	if b := v.bounds.tightest(); b.Bytes > 0 && limit > usable(b) {
		v.log.Warn("maxmemory is more than the system allows, so less memory is available for keys",
			"maxmemory", console.Bytes(limit), "available", console.Bytes(max(usable(b), 0)), "bound", b.Source)
	}
	if left := v.bounds.leftByOthers(sysinfo.MemoryBound.UsedByOthers); left < v.bounds.clamp(limit) {
		v.log.Warn("other processes in the cgroup leave less memory than maxmemory; lower maxmemory, or raise the cgroup's limit",
			"maxmemory", console.Bytes(limit), "available", console.Bytes(left))
	}
}

// warnOfResourceLimits warns at startup if a ulimit restricts memory. The protection in
// resource_limit.go is not reliable, because it can only estimate where Go's allocator will place
// the next value.
func (v *service) warnOfResourceLimits() {
	for _, b := range v.bounds {
		if b.IsResourceLimit() {
			v.log.Warn("a ulimit restricts the memory of this process, and Go's allocator can exceed it, which crashes the process; "+
				"a cgroup is the reliable limit, such as a container's limit or systemd's MemoryMax=",
				"bound", b.Source, "size", console.Bytes(b.Bytes))
		}
	}
}

// memoryLimit implements resp.MemoryLimit for a service.
type memoryLimit struct{ v *service }

// Status returns the node's memory status. If maxmemory is close to a resource limit (ulimit), it
// reports a lower limit for client buffers, because the free space between those buffers counts
// against the resource limit too.
func (m memoryLimit) Status() cache.MemoryStatus {
	st := m.v.node.Memory()
	st.ClientLimit = limits.ClientLimit(m.v.bounds.clamp(st.Limit))
	if room := m.v.bounds.mappable(); room > 0 && st.Limit > room/4*3 {
		st.ClientLimit = st.ClientLimit / 3 * 2
	}
	return st
}

func (m memoryLimit) Set(limit int64) {
	m.v.node.SetMaxMemory(limit)
	m.v.adoptLimit(limit, "CONFIG SET")
}

var redisUnits = map[string]float64{"k": 1e3, "m": 1e6, "g": 1e9}

// Parse reads k, m and g as powers of 1000, as Redis does.
func (memoryLimit) Parse(text string) (int64, error) {
	for suffix, unit := range redisUnits {
		digits, found := strings.CutSuffix(strings.ToLower(text), suffix)
		if n, err := strconv.ParseFloat(strings.TrimSpace(digits), 64); found && err == nil {
			return ccf.ParseMemory(strconv.FormatFloat(n*unit, 'f', 0, 64))
		}
	}
	return ccf.ParseMemory(text)
}
