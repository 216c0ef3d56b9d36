// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// A corrupt disk tier loses protected keys that the other hosts still have. A follower is then refilled. The primary hands
// over first, and meanwhile calls no key absent.

// A diskLoss is the state of that for one region.
type diskLoss struct{ atomic.Uint32 }

const (
	noLoss = iota
	lossFound
	lossHandingOver
	lossHandedOver
)

var errDiskLoss = fmt.Errorf("%w: the disk tier of this host has lost keys", cache.ErrLoading)

// noteDiskLoss is disk.Config.Lost.
func (m *memoryEngine) noteDiskLoss() {
	if m.replicator != nil {
		m.diskLoss.CompareAndSwap(noLoss, lossFound)
	}
}

// checkDiskLoss fails while this copy lacks such keys.
func (m *memoryEngine) checkDiskLoss() error {
	if m.diskLoss.Load() != noLoss {
		return errDiskLoss
	}
	return nil
}

// reconcileDiskLoss is called once a second. A primary that no other host replaces goes on with the keys that it has.
func (m *memoryEngine) reconcileDiskLoss() {
	state := m.diskLoss.Load()
	switch {
	case state == noLoss || !m.replicator.Acts():
	case state == lossHandedOver:
		m.diskLoss.Store(noLoss)
	case state == lossFound:
		m.diskLoss.Store(lossHandingOver)
		m.n.local.Disks.Run(m.handOverAfterLoss)
	}
}

func (m *memoryEngine) handOverAfterLoss() {
	const maxWait = 10 * time.Second
	ctx, cancel := context.WithTimeout(m.n.local.Life, maxWait)
	defer cancel()
	_, err := m.n.Hosts().Failover(ctx, "")
	if err != nil {
		m.n.local.Log.Error("the disk tier has lost keys, and no other host takes over; restore a backup", "region", m.Region.Name(), "error", err)
	}
	m.diskLoss.CompareAndSwap(lossHandingOver, lossHandedOver)
}
