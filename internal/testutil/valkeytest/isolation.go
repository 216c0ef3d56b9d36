// SPDX-License-Identifier: Apache-2.0

package valkeytest

import (
	"math"
	"slices"
	"time"
)

// An isolation describes an old master's machine that has no contact with the other Valkey machines. Clients can still
// reach the machine, unless it is off.
type isolation struct {
	active       bool
	began        time.Time
	off          bool
	hangs        bool
	sentinelPort int // the Sentinel on that machine; no port of a Cluster matches it
}

func (i isolation) milliseconds() int { return int(time.Since(i.began).Milliseconds()) }

func (s *shard) isOnOldMachine(port int) bool {
	return port == s.ports[1] || port == s.isolation.sentinelPort
}

func (s *shard) isPartitioned(from, to int) bool {
	return s.isolation.active && s.isOnOldMachine(from) != s.isOnOldMachine(to)
}

// isOutdated reports whether the server or Sentinel at a port has not learned of the shard's last failover.
func (s *shard) isOutdated(port int) bool {
	return s.deposed != nil && (!s.announced || s.isOnOldMachine(port))
}

func (s *shard) epochSeenFrom(port int) int {
	if s.isOutdated(port) {
		return s.promotion.previousEpoch
	}
	return s.epoch
}

func (v *Valkey) raiseEpoch(s *shard) {
	v.epoch++
	s.epoch = v.epoch
}

// ResetEpochs sets all configuration epochs to 0, as when the Sentinels or the Cluster are set up again.
func (v *Valkey) ResetEpochs() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.epoch = 0
	for _, s := range v.shards {
		s.epoch = 0
	}
}

// Rebuild replaces a master by an empty server at the address of its replica, and resets all epochs. Nothing answers at
// the master's former address.
func (v *Valkey) Rebuild(master int) {
	v.Restart(master, math.MaxInt64)
	v.locked(func() {
		s := v.shard(master)
		slices.Reverse(s.ports[:])
		s.isolation.off = true
	})
	v.ResetEpochs()
}

// An OldMachine runs a master that is being replaced by a failover, and one Sentinel. Both keep reporting that server as
// the master until Rejoin is called.
type OldMachine struct {
	v     *Valkey
	shard *shard
}

// Crash turns off the machine with master n and Sentinel n, and the master's replica takes over at once. It returns nil
// unless the replica is up and no slot is moving.
func (v *Valkey) Crash(n int) *OldMachine { return v.isolate(n, true) }

// Partition disconnects the machine with master n and Sentinel n from the other Valkey machines, which keep reporting that
// master until Replace is called. It returns nil unless the replica is up and no slot is moving.
func (v *Valkey) Partition(n int) *OldMachine { return v.isolate(n, false) }

func (v *Valkey) isolate(n int, off bool) *OldMachine {
	s := v.depose(n, false, isolation{active: true, began: time.Now(), off: off, sentinelPort: v.sentinelPort + n%Sentinels})
	if s == nil {
		return nil
	}
	return &OldMachine{v, s}
}

// Replace makes the other machines report the promoted replica as the master.
func (m *OldMachine) Replace() { m.v.locked(func() { m.shard.announced = true }) }

// Reinstate makes all Sentinels report the old master with epoch 0, as after SENTINEL REMOVE and SENTINEL MONITOR.
func (m *OldMachine) Reinstate() {
	m.v.locked(func() { m.shard.announced, m.shard.promotion.previousEpoch = false, 0 })
}

// Hang makes the old master accept connections and answer nothing.
func (m *OldMachine) Hang() { m.v.locked(func() { m.shard.isolation.hangs = true }) }

// Boot starts a crashed machine with the keys and the configuration that it had.
func (m *OldMachine) Boot() { m.v.locked(func() { m.shard.isolation.off = false }) }

// Rejoin lets the machine learn of the failover. Its server discards its keys, and becomes a replica.
func (m *OldMachine) Rejoin() { m.v.locked(m.shard.demote) }
