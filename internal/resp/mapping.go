// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"strconv"
	"strings"

	"lateral/cache"
	"lateral/internal/jcs"
)

// place is a region and a key in it.
type place struct {
	r    *region
	name string
}

// keep returns the place with its own copy of the name.
func (p place) keep() place { return place{p.r, strings.Clone(p.name)} }

// at returns the place of a client's key. The name shares the argument's memory: clone it
// before it is kept (keep).
func (c *client) at(key []byte) place {
	s := text(key)
	r := c.db.base
	if len(c.f.prefixes) > 0 {
		r = c.f.where(c.db, s)
	}
	return place{r, nameOf(s)}
}

// A Map says which region a key is in.
type Map []Mapping

// A Mapping is one entry of a Map: a database or, in every database, the keys that begin with
// a prefix.
type Mapping struct {
	Database int
	Prefix   string // "" for a database
	Region   string
}

// MaxDatabase limits the numbers of databases.
const MaxDatabase = 1 << 16

func (m Mapping) from() string {
	if m.Prefix != "" {
		return m.Prefix + "*"
	}
	return strconv.Itoa(m.Database)
}

// ParseMap reads "0=SessionCache,1=User,sess:*=SessionCache": a number is a database, a name
// that ends in * is a prefix.
func ParseMap(text string) (Map, error) {
	var m Map
	seen := map[string]bool{}
	for _, part := range splitMap(text) {
		from, name, ok := strings.Cut(part, "=")
		from, name = strings.TrimSpace(from), strings.TrimSpace(name)
		if err := checkMapEntry(from, name); err != nil {
			return nil, fmt.Errorf("map %.80q: %w", text, err)
		}
		if !ok || name == "" || len(name) > cache.MaxRegion {
			return nil, fmt.Errorf("map %.80q: %.40q is not NUMBER=REGION or PREFIX*=REGION", text, part)
		}
		one := Mapping{Region: name}
		if p, isPrefix := strings.CutSuffix(from, "*"); isPrefix && p != "" {
			one.Prefix = p
		} else if n, err := strconv.ParseUint(from, 10, 32); err == nil && n < MaxDatabase {
			one.Database = int(n)
		} else {
			return nil, fmt.Errorf("map %.80q: %.40q is neither the number of a database, at most %d, nor a prefix that ends in *", text, from, MaxDatabase-1)
		}
		if seen[one.from()] {
			return nil, fmt.Errorf("map %.80q: %s is mapped twice", text, one.from())
		}
		seen[one.from()] = true
		m = append(m, one)
	}
	return m, nil
}

type prefix struct {
	text   string
	region *region
}

// where returns the region of a key of a database.
func (f *Front) where(d *database, key string) *region {
	for i := range f.prefixes {
		if strings.HasPrefix(key, f.prefixes[i].text) {
			return f.prefixes[i].region
		}
	}
	return d.base
}

// belongs reports whether a region's key belongs to a database: a region to which prefixes are
// mapped may also be another database's.
func (f *Front) belongs(d *database, r *region, key string) bool { return f.where(d, key) == r }

// plain is the prefix of keys that would otherwise have a special meaning in JCS, or are not
// valid there: those that are empty, begin with NUL, or end with the separator that makes a
// removal one by prefix.
const plain = "\x00s"

// nameOf returns the key in the cache for a client's key. A Java object that is not a String
// has a text by which clients name it (jcs.KeyName).
func nameOf(key string) string {
	if key == "" || key[0] == 0 || cache.IsPrefix(key) {
		return plain + key
	}
	if strings.HasPrefix(key, jcs.KeyMark) {
		return jcs.NamedKey(key)
	}
	return key
}

// keyOf is the reverse; ok is false for groups, which clients cannot name.
func keyOf(name string) (key string, ok bool) {
	if key, ok = strings.CutPrefix(name, plain); ok {
		return key, true
	}
	if name[0] == 0 || strings.HasPrefix(name, jcs.KeyMark) {
		return jcs.KeyName(name)
	}
	return name, true
}
