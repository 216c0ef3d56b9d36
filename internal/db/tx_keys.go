// SPDX-License-Identifier: Apache-2.0

package db

type dbKey struct {
	db  *DB
	key string
}

// A touchedKey is a Tx's bookkeeping for one key that it has written.
type touchedKey struct {
	dbKey // the key is a copy that stays valid until the transaction ends
	// whole is true if the key's whole old value is saved, so later writes need not save anything.
	whole    bool
	inverses int // bytes used by the key's undo records for partial updates
	last     int // 1-based index of the key's last change in Tx.changes; 0 if none
}

// touchedKeys is the set of keys that a Tx has written. Most scripts write only a few keys, so the
// first fewKeys are searched linearly, which is faster than hashing.
type touchedKeys struct {
	all   chunkedList[touchedKey]
	later map[dbKey]int // maps each key after the first fewKeys to its index in the list above
}

const fewKeys = 8

// find returns nil for a key that has not been added.
func (k *touchedKeys) find(p dbKey) *touchedKey {
	for i := min(k.all.len, fewKeys) - 1; i >= 0; i-- {
		if t := k.all.at(i); t.dbKey == p {
			return t
		}
	}
	if i, found := k.later[p]; found {
		return k.all.at(i)
	}
	return nil
}

func (k *touchedKeys) add(p dbKey) *touchedKey {
	i := k.all.len
	if k.later == nil {
		k.later = map[dbKey]int{}
	}
	if i >= fewKeys {
		k.later[p] = i
	}
	k.all.add(touchedKey{dbKey: p})
	return k.all.at(i)
}

// reset empties the set. It keeps the memory for reuse if the set has at most maxKept keys.
func (k *touchedKeys) reset(maxKept int) {
	if k.all.len > maxKept {
		k.later = nil
	}
	clear(k.later)
	k.all.reset(maxKept)
}
