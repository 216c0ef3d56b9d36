// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/app/console"
	"lateral/internal/app/node"
	"lateral/internal/ops/host"
)

// The parts of the memory limit. Beside data it has to hold the program, the runtime's tables (3 %), the
// buffers of logs and clients, and the garbage between two collections.
const (
	dataPercent  = 84
	dataReserve  = 18 << 20 // is taken from that
	smallReserve = 32 << 20 // what a small limit needs beside data

	// The soft limit of Go's runtime leaves the larger of these to socket buffers, to what is allocated during a
	// collection, and to the program's file, of which a busy node maps up to 15 MiB again within milliseconds.
	softPercent  = 96
	softReserve  = 20 << 20
	leastReserve = 10 << 20 // takes its place under a small limit

	// cappedPercent is the soft limit near a resource limit, which ends a process that reaches it for a moment.
	cappedPercent = 85
)

// memoryBounds are those that the system sets for this process.
type memoryBounds []host.MemoryBound

// usable returns the largest limit that fits into a bound. A limit leaves a tenth unused anyway, which
// holds that much of the empty mappings.
func usable(b host.MemoryBound) int64 { return b.Bytes - max(b.Reserved-b.Bytes/10, 0) }

// tightest returns the bound that is reached first; the zero value if there is none.
func (all memoryBounds) tightest() (least host.MemoryBound) {
	for _, b := range all {
		if least.Bytes == 0 || usable(b) < usable(least) {
			least = b
		}
	}
	return least
}

// derive returns the default limit and its origin. A bound that was set for this process alone may be
// used up. Without one, half of the RAM is left to the application on the same host.
func (all memoryBounds) derive() (limit int64, from string) {
	tightest := all.tightest()
	if tightest.Bytes == 0 {
		return 0, "no bound is known on this system"
	}
	limit, from = usable(tightest), tightest.Source
	var ram, own int64 = 0, math.MaxInt64
	for _, b := range all {
		if b.Source == host.SourceRAM {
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

// parseFlag reads --maxmemory: a size, or a percentage of the tightest bound.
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

// choose returns the limit of the flag, else of the ccf, else the default.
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
	limit, from = all.derive()
	return limit, from, nil
}

// mappable returns how much the resource limits let the process map from now on; 0 if there are none.
func (all memoryBounds) mappable() (least int64) {
	for _, b := range all {
		room := max(b.Bytes-b.Reserved, 1)
		if b.Reserved > 0 && (least == 0 || room < least) {
			least = room
		}
	}
	return least
}

// capped reports whether a resource limit is near a memory limit.
func (all memoryBounds) capped(limit int64) bool {
	room := all.mappable()
	return room > 0 && room/2 < limit
}

// guarded keeps a limit a tenth below a bound at which the system ends the process. Clients' buffers and
// an import can take a full node past its limit for a moment.
func (all memoryBounds) guarded(limit int64) int64 {
	if bound := usable(all.tightest()); bound > 0 && limit <= bound {
		return min(limit, bound-bound/10)
	}
	return limit
}

// dataLimit is that of node.Heap.
func (all memoryBounds) dataLimit(limit int64) int64 {
	if all.capped(limit) || os.Getenv("GOMEMLIMIT") != "" {
		return 0
	}
	limit = all.guarded(limit)
	return min(limit/100*dataPercent-dataReserve, limit-smallReserve)
}

// softLimit returns the soft limit of Go's runtime for a memory limit.
func (all memoryBounds) softLimit(limit int64) int64 {
	switch {
	case limit == 0:
		return math.MaxInt64
	case all.capped(limit):
		return min(limit, max(all.mappable(), ccf.MinMemory)) / 100 * cappedPercent
	}
	limit = all.guarded(limit)
	reserve := min(max(limit/6, leastReserve), softReserve)
	return max(min(limit/100*softPercent, limit-reserve), min(limit, ccf.MinMemory)/100*cappedPercent)
}

// mostStretch returns how much of its reserve the soft limit may take. The rest holds the program's file.
func (all memoryBounds) mostStretch(limit int64) int64 {
	const part = 5
	if heap := (node.Heap{DataLimit: all.dataLimit}); !heap.Enlarged(limit) {
		return 0
	}
	return (all.guarded(limit) - all.softLimit(limit)) / part
}

// adoptLimit tunes the collector to a memory limit, and logs it. GOMEMLIMIT has precedence.
func (v *service) adoptLimit(limit int64, from string) {
	own := os.Getenv("GOMEMLIMIT")
	if own == "" {
		runtimeLimit.set(v.bounds.softLimit(limit), v.bounds.mostStretch(limit))
	}
	if own == "" && limit > 0 {
		mappable.Store(v.bounds.mappable())
	} else {
		mappable.Store(0)
	}
	if limit == 0 {
		v.log.Info("no memory limit", "from", from)
		return
	}
	heap := node.Heap{DataLimit: v.bounds.dataLimit}
	attrs := []any{"maxmemory", console.Bytes(limit), "from", from, "for_data", console.Bytes(heap.DataPart(limit))}
	if own != "" {
		attrs = append(attrs, "GOMEMLIMIT", own)
	}
	v.log.Info("memory limit", attrs...)
	if b := v.bounds.tightest(); b.Bytes > 0 && limit > usable(b) {
		v.log.Warn("maxmemory is more than the system allows, so the process may be killed before it evicts",
			"maxmemory", console.Bytes(limit), "available", console.Bytes(max(usable(b), 0)), "bound", b.Source)
	}
}

// memoryLimit is the resp.MemoryLimit of a service.
type memoryLimit struct{ v *service }

// Status gives clients less near a resource limit, which also counts the holes between their buffers.
func (m memoryLimit) Status() cache.MemoryStatus {
	st := m.v.node.Memory()
	if room := m.v.bounds.mappable(); room > 0 && st.Limit > room/4*3 {
		st.ClientLimit = st.ClientLimit / 3 * 2
	}
	return st
}

func (m memoryLimit) Set(limit int64) {
	m.v.node.SetMaxMemory(limit)
	m.v.adoptLimit(limit, "CONFIG SET")
}

func (memoryLimit) Prepare(size int) { collectBefore(size) }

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
