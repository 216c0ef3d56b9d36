// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"fmt"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
)

// A Map assigns databases and key prefixes to regions.
type Map []Mapping

// A Mapping is one entry of a Map. It assigns to a region either one database, or the keys that
// begin with a prefix in every database.
type Mapping struct {
	Database int
	Prefix   string // "" for a database
	Region   string
}

// MaxDatabase is the exclusive upper bound of database numbers.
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
	for _, entry := range splitMap(text) {
		one, err := parseMapping(entry)
		if err != nil {
			return nil, fmt.Errorf("map %.80q: %w", text, err)
		}
		if seen[one.from()] {
			return nil, fmt.Errorf("map %.80q: %s is mapped twice", text, one.from())
		}
		seen[one.from()] = true
		m = append(m, one)
	}
	return m, nil
}

func parseMapping(entry string) (Mapping, error) {
	from, name, _ := strings.Cut(entry, "=")
	from, name = strings.TrimSpace(from), strings.TrimSpace(name)
	if err := checkMapEntry(from, name); err != nil {
		return Mapping{}, err
	}
	if name == "" || len(name) > cache.MaxRegion {
		return Mapping{}, fmt.Errorf("%.40q is not NUMBER=REGION or PREFIX*=REGION", entry)
	}
	if prefix, ok := strings.CutSuffix(from, "*"); ok && prefix != "" {
		return Mapping{Prefix: prefix, Region: name}, nil
	}
	if n, err := strconv.ParseUint(from, 10, 32); err == nil && n < MaxDatabase {
		return Mapping{Database: int(n), Region: name}, nil
	}
	return Mapping{}, fmt.Errorf("%.40q is neither the number of a database, at most %d, nor a prefix that ends in *",
		from, MaxDatabase-1)
}
