// SPDX-License-Identifier: Apache-2.0

package valkeytest

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A ReplicaState says how the replica of a master behaves.
type ReplicaState int

// The states.
const (
	ReplicaUp    ReplicaState = iota
	ReplicaDown               // the master does not list it
	ReplicaStuck              // the master lists it, but it applies nothing
)

// A replica stores no keys. Its contents are defined as the master's data up to an offset.
type replica struct {
	state   ReplicaState
	lag     time.Duration
	applied int // the offset at which it stopped; valid unless state is ReplicaUp
	acked   int
	ackedAt time.Time
	asked   bool // a WAIT is pending, and the replica has not acknowledged everything yet
	syncs   int
}

// A promotion describes the last failover of a shard.
type promotion struct {
	previousID    string // the replication ID before it
	offset        int    // how much of that history the promoted replica had
	previousEpoch int    // the configuration epoch of the old master
	previousSyncs int    // how often a replica had attached to the old master
	fullSync      bool   // the old master had later writes, and discarded its data
}

// replicationID is unique among the shards.
func (s *shard) replicationID(d *dataset) string {
	return fmt.Sprintf("%d-%d", min(s.ports[0], s.ports[1]), d.history)
}

// describeHistory returns the replication IDs in the INFO of the server at a port.
func (s *shard) describeHistory(port int) string {
	previous := s.promotion.previousID
	if isOldMaster := port == s.ports[1]; previous == "" || (isOldMaster && (s.deposed != nil || s.promotion.fullSync)) {
		previous = strings.Repeat("0", 40)
	}
	return fmt.Sprintf("master_replid:%s\r\nmaster_replid2:%s\r\n", s.replicationID(s.dataAt(port)), previous)
}

// replicaOffset returns how much of the master's data the replica has.
func (s *shard) replicaOffset() int {
	if s.replica.state != ReplicaUp {
		return s.replica.applied
	}
	return max(s.offsetBefore(s.replica.lag), s.replica.acked)
}

// ackedOffset returns the replica's offset as last reported to the master. As in Valkey, a replica
// reports once a second, and after a WAIT.
func (s *shard) ackedOffset() int {
	if r := &s.replica; r.asked || time.Since(r.ackedAt) >= time.Second {
		r.acked, r.ackedAt = s.replicaOffset(), time.Now()
		r.asked = r.asked && r.acked < s.offset
	}
	return s.replica.acked
}

// describeReplication returns the lines of INFO for the server at a port.
func (s *shard) describeReplication(port int) string {
	if !s.isMaster(port) {
		return "role:slave\r\nconnected_slaves:0\r\n" + s.describeHistory(port)
	}
	syncs := s.replica.syncs
	if port == s.ports[1] {
		syncs = s.promotion.previousSyncs
	}
	text := fmt.Sprintf("role:master\r\n%smaster_repl_offset:%d\r\nsync_full:%d\r\n", s.describeHistory(port), s.dataAt(port).offset, syncs)
	if s.deposed != nil || s.replica.state == ReplicaDown {
		return text + "connected_slaves:0\r\n"
	}
	return text + fmt.Sprintf("connected_slaves:1\r\nslave0:ip=replica,port=%d,state=online,offset=%d,lag=0\r\n", s.ports[1], s.ackedOffset())
}

func (s *shard) isMaster(port int) bool { return port == s.ports[0] || s.deposed != nil }

func (s *shard) dataAt(port int) *dataset {
	if s.deposed != nil && port == s.ports[1] {
		return s.deposed
	}
	return s.dataset
}

// portsSeenFrom returns the ports of the master and its replica as the server at a port believes them to be.
func (s *shard) portsSeenFrom(port int) [2]int {
	if s.isOutdated(port) {
		return [2]int{s.ports[1], s.ports[0]}
	}
	return s.ports
}

// SetReplica changes the state of a master's replica.
func (v *Valkey) SetReplica(master int, state ReplicaState) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.shard(master)
	if s.replica.state == ReplicaDown && state != ReplicaDown {
		s.replica.syncs++
	}
	s.replica.applied = s.replicaOffset()
	s.replica.state = state
}

// SetReplicaLag makes a master's replica apply each change only after the given delay.
func (v *Valkey) SetReplicaLag(master int, lag time.Duration) {
	v.locked(func() { v.shard(master).replica.lag = lag })
}

// Failover makes the replica of a master take its place, with all keys and connections, as CLUSTER FAILOVER does.
func (v *Valkey) Failover(master int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s := v.shard(master); s.deposed == nil {
		s.promotion = promotion{previousID: s.replicationID(s.dataset), offset: s.offset}
		s.history++
		v.raiseEpoch(s)
		slices.Reverse(s.ports[:])
	}
}

// Promote is a failover without coordination, as by SENTINEL FAILOVER. The replica becomes a master with the keys that it
// has, while the old master keeps accepting writes. After the time unnoticed, the Sentinels and the other nodes name the new
// master. After the further time untilDemoted, the old master drops its data and becomes a replica, and Promote returns.
//
// Promote does nothing unless the replica is up and no slot is moving.
func (v *Valkey) Promote(master int, unnoticed, untilDemoted time.Duration) {
	v.promote(master, unnoticed, untilDemoted, false)
}

// ForceFailover promotes a replica in the same steps as Promote, but also while slots are moving, as CLUSTER FAILOVER FORCE
// or TAKEOVER does. The keys that have been moved to the master within the lag of its replica are lost.
func (v *Valkey) ForceFailover(master int, unnoticed, untilDemoted time.Duration) {
	v.promote(master, unnoticed, untilDemoted, true)
}

func (v *Valkey) promote(master int, unnoticed, untilDemoted time.Duration, duringMoves bool) {
	s := v.depose(master, duringMoves, isolation{})
	if s == nil {
		return
	}
	time.Sleep(unnoticed)
	v.locked(func() { s.announced = true })
	time.Sleep(untilDemoted)
	v.locked(s.demote)
}

// depose promotes the replica of a master, without telling the master. It returns nil if the shard cannot fail over now.
func (v *Valkey) depose(master int, duringMoves bool, old isolation) *shard {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.shard(master)
	if s.deposed != nil || s.replica.state != ReplicaUp || (len(v.moving) > 0 && !duringMoves) {
		return nil
	}
	promoted := s.clone()
	promoted.rewind(s.replicaOffset())
	s.promotion = promotion{previousID: s.replicationID(s.dataset), offset: promoted.offset, previousEpoch: s.epoch, previousSyncs: s.replica.syncs}
	s.deposed, s.dataset, s.announced, s.isolation = s.dataset, promoted, old.off, old
	if old.active { // Imitate a server's first promotion, before which no replica has attached to it.
		s.replica.syncs = 0
	}
	v.raiseEpoch(s)
	slices.Reverse(s.ports[:])
	for _, m := range v.moving {
		if time.Since(m.began) < s.replica.lag {
			m.unaware = s
		}
	}
	return s
}

// demote turns a deposed master, if there is one, into a replica, and discards its data.
func (s *shard) demote() {
	if s.deposed != nil {
		s.promotion.fullSync = s.deposed.offset > s.promotion.offset
		s.deposed, s.isolation = nil, isolation{}
		s.replica.acked = s.offset
		s.replica.syncs++
	}
}
