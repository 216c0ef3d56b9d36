// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/disk"
)

// The disk tier of a database drops only the keys that its maxmemory-policy allows it to evict. All
// other keys are protected. When the disk is full of protected keys, writes are refused, just as
// when memory is full. The disk tier of a cache region drops its oldest elements instead, as in JCS.

// isRedisDatabase reports whether Redis clients use a region, and it is not a cache region that has
// merely been mapped for them. ordersWrites says whether all nodes see the region's writes in one order.
func (n *Node) isRedisDatabase(name string, ordersWrites bool) bool {
	_, used := n.local.DatabasesOf(name)
	return used && (ordersWrites || strings.HasPrefix(name, ccf.DatabasePrefix))
}

// diskProtection returns which keys the disk tier must not drop. It implements
// disk.Config.Protection.
func (m *memoryEngine) diskProtection() disk.Protection { return disk.Protection(m.protection.Load()) }

// reconcileProtection recomputes which keys are protected, after the eviction policy or the backing
// tier has changed. With a backing tier no key needs protection, because that tier has every key.
func (m *memoryEngine) reconcileProtection() {
	protection := disk.ProtectAll
	switch policy := m.Region.Table().ChosenRule().Policy; {
	case len(m.cached.Disks) == 0, !m.n.isRedisDatabase(m.Region.Name(), m.replicator != nil), m.localDB.Backing() != nil, policy.Takes(false):
		protection = disk.ProtectNone
	case policy.Takes(true):
		protection = disk.ProtectPermanent
	}
	m.protection.Store(uint32(protection))
}

// isPinned reports whether a key must stay in memory because it is protected and no disk tier would
// accept it. It implements store.Hooks.Pinned. A replica pins nothing: it cannot refuse writes, and
// can ask the primary for the keys that it has dropped.
func (m *memoryEngine) isPinned(key string, attr *cache.Attributes) bool {
	if !m.diskProtection().Covers(attr) || m.isReplica() {
		return false
	}
	return !slices.ContainsFunc(m.cached.Disks, func(d *cached.Disk) bool { return d.CanStore(key) })
}

var errDiskFull = fmt.Errorf("%w: the disk tier is full (MaxDiskBytes, MaxKeySize), is too slow, or has failed", cache.ErrMemory)

// checkDisks is called before a write that needs memory. If the disk tier protects keys, it waits
// briefly for the disk to catch up, and returns an error if the disk is full.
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

// diskTimeout is how long one write waits for a backlogged disk. The waiting goroutine may be one
// that reads from a link, and lease messages queue up behind it. The timeout is therefore well
// below the lease time.
const diskTimeout = 100 * time.Millisecond

// pinnedHook returns isPinned, or nil for a region without a disk, so that its evictions skip the call.
func (m *memoryEngine) pinnedHook() func(key string, attr *cache.Attributes) bool {
	if len(m.cached.Disks) == 0 {
		return nil
	}
	return m.isPinned
}
