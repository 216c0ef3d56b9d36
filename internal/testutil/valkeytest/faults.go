// SPDX-License-Identifier: Apache-2.0

package valkeytest

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// A method that is given the number of a master takes it modulo their count.

func (v *Valkey) shard(master int) *shard { return v.shards[master%len(v.shards)] }

// Delay has each pipeline that writes lose its connection, and run after a time. 0 ends that.
func (v *Valkey) Delay(by time.Duration) { v.locked(func() { v.late = by }) }

// Repeat has each pipeline that writes run once more after a time. 0 ends that.
func (v *Valkey) Repeat(after time.Duration) { v.locked(func() { v.twice = after }) }

// Deny has the ACL refuse some commands, and allow all others.
func (v *Valkey) Deny(commands ...string) { v.locked(func() { v.denied = commands }) }

// RefuseKeys has all servers answer SCAN and every command on a key with an error, such as LOADING. "" ends that.
func (v *Valkey) RefuseKeys(reply string) { v.locked(func() { v.keyError = reply }) }

// SetPolicy changes the maxmemory-policy that INFO shows.
func (v *Valkey) SetPolicy(policy string) { v.locked(func() { v.policy = policy }) }

// SetFull has all masters refuse the commands that need memory.
func (v *Valkey) SetFull(full bool) { v.locked(func() { v.full = full }) }

// SetMaxMemory has a master be full while its fields and values take more than so many bytes. 0 is no limit.
func (v *Valkey) SetMaxMemory(bytes int) { v.locked(func() { v.maxMemory = bytes }) }

// SetDown has a master and its replica end each connection at its next command.
func (v *Valkey) SetDown(master int, down bool) { v.locked(func() { v.shard(master).down = down }) }

// Restart ends the connections of a master, and takes back its changes of the last time.
func (v *Valkey) Restart(master int, losing time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.shard(master)
	s.demote()
	s.rewind(s.offsetBefore(losing))
	s.replica.acked, s.replica.applied = s.offset, s.offset // it syncs with the restarted master
	s.run, s.evicted, s.promotion = s.run+1, 0, promotion{}
	for conn := range s.conns {
		conn.Close()
	}
	clear(s.conns)
}

// Evict has a master drop the keys that begin with a prefix, as a policy would.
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

// Reshard moves the slots around a key to the next master, key by key. It calls pause before each key, and before the end.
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
	from.undos = slices.DeleteFunc(from.undos, func(u undo) bool { return blockOf(u.key) == block }) // no restart brings these back
	v.owners[block] = to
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
