// SPDX-License-Identifier: Apache-2.0

package db

type dbKey struct {
	db  *DB
	key string
}

// touchedKey is what a Tx knows of a key.
type touchedKey struct {
	dbKey         // with a copy of the key that lasts
	whole    bool // an undo has all that the key held, so later writes need none
	inverses int  // what its other undos take
	last     int  // its last change, counted from 1
}

// touchedKeys are those of a Tx. Most scripts write a few, which are found faster by comparing than by hashing.
type touchedKeys struct {
	all   chunkedList[touchedKey]
	later map[dbKey]int // the indexes from fewKeys on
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

// reset keeps the memory of so many keys.
func (k *touchedKeys) reset(small int) {
	if k.all.len > small {
		k.later = nil
	}
	clear(k.later)
	k.all.reset(small)
}
