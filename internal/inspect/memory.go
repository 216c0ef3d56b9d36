// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"strings"

	"lateral/cache"
	"lateral/internal/console"
)

// maxFillers is how many regions are named as what fills the memory.
const maxFillers = 3

// MemoryUse says how much of its share of the memory limit the data takes.
func MemoryUse(m *cache.MemoryStatus) string {
	if m.Limit == 0 {
		return fmt.Sprintf("data takes %s, and there is no limit", console.Bytes(m.Used()))
	}
	return fmt.Sprintf("data takes %s of the %s that maxmemory %s leaves for it",
		console.Bytes(m.Used()), console.Bytes(m.DataLimit), console.Bytes(m.Limit))
}

// MemoryFillers names the largest regions, and the tombstones if they take a tenth or more.
func MemoryFillers(m *cache.MemoryStatus) string {
	var parts []string
	for _, r := range m.Regions[:min(len(m.Regions), maxFillers)] {
		if size := r.Data + r.Tombstones; size > 0 && size >= m.Used()/100 {
			parts = append(parts, console.Escape(r.Region)+" "+console.Bytes(size))
		}
	}
	text := strings.Join(parts, ", ")
	if m.Tombstones > 0 && m.Tombstones >= m.Used()/10 {
		text += "; of all that, tombstones " + console.Bytes(m.Tombstones)
	}
	return console.OrDash(text)
}

// MemoryTrouble says what a full memory does to writes; "" if it is not full.
func MemoryTrouble(m *cache.MemoryStatus) string {
	switch {
	case m.Refusing && m.Peer != "":
		return "memory is full at " + console.Escape(m.Peer) + ", so writes are refused"
	case m.Refusing:
		return "memory is full and nothing can be evicted, so writes are refused"
	case m.Full && m.SessionEvictions > 0:
		return "memory is full, and keys with a lifetime are evicted, among them " + console.Count(int(m.SessionEvictions), "session")
	case m.Full:
		return "memory is full, and keys with a lifetime are evicted"
	}
	return ""
}

// MemoryRemedy is what to do about a MemoryTrouble.
const MemoryRemedy = "raise maxmemory on all nodes, remove keys, or give them a shorter lifetime"
