// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/disk"
)

// The disk tier of a database drops only the keys that its maxmemory-policy may evict. When only others are left, writes
// are refused as they are in full memory.

// protectsKeys reports whether a region is such a database. The disk of a cache region drops its oldest elements, as in JCS.
func (m *memoryEngine) protectsKeys(name string) bool {
	_, used := m.n.local.DatabasesOf(name)
	return used && (m.replicator != nil || strings.HasPrefix(name, ccf.DatabasePrefix))
}

// diskProtection is disk.Config.Protection.
func (m *memoryEngine) diskProtection() disk.Protection { return disk.Protection(m.protection.Load()) }

// reconcileProtection follows a change of the rule or of the backing tier, which has every key.
func (m *memoryEngine) reconcileProtection() {
	protection := disk.ProtectAll
	switch policy := m.Region.Table().ChosenRule().Policy; {
	case len(m.cached.Disks) == 0, !m.protectsKeys(m.Region.Name()), m.localDB.Backing() != nil, policy.Takes(false):
		protection = disk.ProtectNone
	case policy.Takes(true):
		protection = disk.ProtectPermanent
	}
	m.protection.Store(uint32(protection))
}

// isPinned is store.Hooks.Pinned. A follower cannot refuse a write, and asks the primary for what it has lost.
func (m *memoryEngine) isPinned(key string, attr *cache.Attributes) bool {
	if !m.diskProtection().Covers(attr) || m.isReplica() {
		return false
	}
	return !slices.ContainsFunc(m.cached.Disks, func(d *cached.Disk) bool { return d.Takes(key) })
}

var errDiskFull = fmt.Errorf("%w: the disk tier is full (MaxDiskBytes, MaxKeySize), does not keep up, or does not work", cache.ErrMemory)

// checkDisks paces a write that needs memory, or refuses it.
func (m *memoryEngine) checkDisks() error {
	if m.diskProtection() == disk.ProtectNone || m.isReplica() {
		return nil
	}
	m.cached.AwaitDisks(diskTimeout)
	if m.isDiskFull() {
		m.n.local.Limiter.Refusals.Add(1)
		return errDiskFull
	}
	return nil
}

func (m *memoryEngine) isDiskFull() bool {
	return m.diskProtection() != disk.ProtectNone && slices.ContainsFunc(m.cached.Disks, func(d *cached.Disk) bool { return d.Full() })
}

// diskTimeout is how long one write waits for a crowded disk. It is well below a lease, since links wait too.
const diskTimeout = 100 * time.Millisecond

// pinnedHook returns isPinned, or nil for a region without a disk, so that its evictions skip the call.
func (m *memoryEngine) pinnedHook() func(key string, attr *cache.Attributes) bool {
	if len(m.cached.Disks) == 0 {
		return nil
	}
	return m.isPinned
}
