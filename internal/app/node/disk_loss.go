// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
)

// When a file of a disk tier is corrupt, this host loses keys that must not be evicted, and that
// the other hosts still have. A replica recovers them by a full sync. A primary first hands over to
// another host. Until then, a lookup that finds nothing returns an error instead of a miss.

// A diskLoss holds the recovery state of one region, as one of the constants below.
type diskLoss struct{ atomic.Uint32 }

const (
	noLoss = iota
	lossFound
	lossHandingOver
	lossHandedOver
)

var errDiskLoss = fmt.Errorf("%w: the disk tier of this host has lost keys", cache.ErrLoading)

// noteDiskLoss records that the disk tier of a database has lost keys. It implements
// disk.Config.Lost.
func (m *memoryEngine) noteDiskLoss() {
	if m.replicator != nil {
		m.diskLoss.CompareAndSwap(noLoss, lossFound)
	}
}

// checkDiskLoss returns an error while this host is missing keys that its disk tier has lost.
func (m *memoryEngine) checkDiskLoss() error {
	if m.diskLoss.Load() != noLoss {
		return errDiskLoss
	}
	return nil
}

// reconcileDiskLoss makes a primary that has lost keys start a failover. If this host is still the
// primary afterwards, it continues with the keys that it has left. Housekeeping calls it once a
// second.
func (m *memoryEngine) reconcileDiskLoss() {
	state := m.diskLoss.Load()
	switch {
	case state == noLoss || !m.replicator.IsActivePrimary():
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
		m.n.local.Log.Error("the disk tier has lost keys, and no other host can take over; restore a backup", "region", m.Region.Name(), "error", err)
	}
	m.diskLoss.CompareAndSwap(lossHandingOver, lossHandedOver)
}
