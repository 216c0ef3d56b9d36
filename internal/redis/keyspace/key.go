// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// A Key is a region and the name of an element in it.
type Key struct {
	Region *Region
	Name   string
}

// Clone returns the key with its own copy of the name.
func (k Key) Clone() Key { return Key{k.Region, strings.Clone(k.Name)} }

// Key resolves a client's key in the selected database. The result shares the argument's memory:
// Clone it to keep it.
func (s *Session) Key(arg []byte) Key {
	key := borrow.String(arg)
	r := s.selected.db.Base
	if len(s.space.prefixes) > 0 {
		r = s.space.RegionOf(s.selected.db, key)
	}
	return r.key(key)
}

// key converts a client's key to a Key in r. A Java object used as a key can have several
// encodings, so key looks up the one that is stored. If r.memory is nil, the Store does that lookup
// itself.
func (r *Region) key(key string) Key {
	name := nameOf(key)
	if name[0] == 0 && r.cacheRegion() != nil {
		name = r.memory.Cache.StoredKey(name)
	}
	return Key{r, name}
}

const escape = jcs.KeyEscape

// nameOf returns the name under which a client's key is stored. Keys that have a special meaning in
// the cache are escaped. Java keys other than Strings are addressed by a text form (jcs.KeyName),
// which is converted back here.
func nameOf(key string) string {
	if cache.NeedsEscape(key) || key[0] == 0 {
		return escape + key
	}
	if strings.HasPrefix(key, jcs.KeyMark) {
		return jcs.NamedKey(key)
	}
	return key
}

// ClientKey returns the key under which Redis clients see a stored element. ok is false for members
// of JCS groups, which have no such key.
func ClientKey(name string) (key string, ok bool) {
	return jcs.ClientKey(name)
}
