// SPDX-License-Identifier: Apache-2.0

package valkeytest

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// Methods that take a master's number reduce it modulo the number of masters.

func (v *Valkey) shard(master int) *shard { return v.shards[master%len(v.shards)] }

// Delay makes each pipeline that contains a write lose its connection, and run only after the given
// time. 0 turns this off.
func (v *Valkey) Delay(by time.Duration) { v.locked(func() { v.late = by }) }

// Repeat makes each pipeline that contains a write run a second time after the given delay. 0 turns
// this off.
func (v *Valkey) Repeat(after time.Duration) { v.locked(func() { v.twice = after }) }

// Deny makes the ACL refuse the given commands, and allow all others.
func (v *Valkey) Deny(commands ...string) { v.locked(func() { v.denied = commands }) }

// RefuseKeys makes all servers answer SCAN and every command on a key with the given error, such as
// LOADING. "" turns this off.
func (v *Valkey) RefuseKeys(reply string) { v.locked(func() { v.keyError = reply }) }

// SetPolicy changes the maxmemory-policy that INFO shows.
func (v *Valkey) SetPolicy(policy string) { v.locked(func() { v.policy = policy }) }

// SetFull sets whether all masters refuse commands that need memory.
func (v *Valkey) SetFull(full bool) { v.locked(func() { v.full = full }) }

// SetMaxMemory makes a master count as full while its fields and values exceed the given size. 0
// means no limit.
func (v *Valkey) SetMaxMemory(bytes int) { v.locked(func() { v.maxMemory = bytes }) }

// SetDown sets whether a master and its replica close each connection at its next command.
func (v *Valkey) SetDown(master int, down bool) { v.locked(func() { v.shard(master).down = down }) }

// Restart closes a master's connections, and reverts the changes that it made within the duration
// losing.
func (v *Valkey) Restart(master int, losing time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.shard(master)
	s.demote()
	s.rewind(s.offsetBefore(losing))
	s.replica.acked, s.replica.applied = s.offset, s.offset // it syncs with the restarted master
	s.run, s.evicted, s.promotion = s.run+1, 0, promotion{}
	for _, conn := range s.conns {
		conn.Close()
	}
	s.conns = nil
}

// Evict makes a master drop the keys with the given prefix, as an eviction policy would.
func (v *Valkey) Evict(master int, prefix string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.shard(master)
	for key := range s.hashes {
		if strings.HasPrefix(key, prefix) {
			s.remove(key)
			s.evicted++
		}
	}
}

// Reshard moves the block of slots that contains the key near to the next master, one key at a
// time. It calls pause before each key, and once more before the block changes owner.
func (v *Valkey) Reshard(near string, pause func()) {
	block := blockOf(near)
	var from, to *shard
	v.locked(func() {
		twoMasters := slices.ContainsFunc(v.shards, func(s *shard) bool { return s.deposed != nil })
		if v.isCluster && v.moving[block] == nil && !twoMasters {
			from = v.owners[block]
			to = v.shard(slices.Index(v.shards, from) + 1)
			v.moving[block] = &move{target: to, began: time.Now()}
		}
	})
	for more := to != nil; more; {
		pause()
		v.locked(func() { more = v.moveOne(block, from, to) })
	}
}

func (v *Valkey) moveOne(block int, from, to *shard) (moved bool) {
	for _, key := range slices.Sorted(maps.Keys(from.hashes)) {
		if blockOf(key) != block {
			continue
		}
		for field, value := range from.hashes[key] {
			to.change(key, field, &value)
		}
		from.remove(key)
		return true
	}
	// A restart must not bring the moved keys back.
	from.undos = slices.DeleteFunc(from.undos, func(u undo) bool { return blockOf(u.key) == block })
	v.owners[block] = to
	v.raiseEpoch(to)
	delete(v.moving, block)
	return false
}

// MasterOf returns the number of the master that has the slot of a key.
func (v *Valkey) MasterOf(key string) (master int) {
	v.locked(func() { master = slices.Index(v.shards, v.owners[blockOf(key)]) })
	return master
}

// Values returns the values of a hash, in the order of their fields.
func (v *Valkey) Values(key string) (values []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, s := range v.shards {
		for _, field := range slices.Sorted(maps.Keys(s.hashes[key])) {
			values = append(values, s.hashes[key][field])
		}
	}
	return values
}
