// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"lateral/internal/base/cache"
)

// A Browser lets the dashboard read a node's memory. None of its functions counts as an access to
// an element. They are called only for regions that exist.
type Browser struct {
	// Scan returns about n keys, starting at the given cursor, and the next cursor, which is 0 at
	// the end.
	Scan func(region string, from uint64, n int) (keys []string, next uint64)
	Peek func(region, key string) (cache.Element, bool)
	// Now returns the time that TTLs are measured against, in Unix milliseconds.
	Now func() int64
	// Contents describes a value, and lists some of its members. The second argument limits how
	// many.
	Contents func(v cache.Value, rows int) Contents
	// Bytes returns the size of each of the keys, as in Facts.Size. If it is nil, folders show no
	// sizes.
	Bytes func(region string, keys []string) []int64
}

// Contents holds the type of a value and, for a collection, some of its members.
type Contents struct {
	Type    string     `json:"type"` // as the Redis command TYPE reports it, or java
	Members int        `json:"members,omitempty"`
	Columns []string   `json:"columns,omitempty"`
	Rows    [][]string `json:"rows,omitempty"`
}

// Facts are the details that a list shows next to a key.
type Facts struct {
	Contents
	Bytes int    `json:"bytes"`             // the length of the value
	Size  int    `json:"size"`              // the length of the key and the value, as MEMORY USAGE reports it
	Left  *int64 `json:"left_ms,omitempty"` // the remaining TTL in milliseconds; nil if the key does not expire
}

// Limits on the key tree and on tables of members.
const (
	maxScanned  = 200_000 // keys per request, to keep requests short
	scanStep    = 4096
	maxBranches = 5000 // distinct prefixes that one request tracks
	maxFolders  = 200
	maxRows     = 200
	maxCell     = 1 << 10 // bytes of a member that are shown in a table
)

func (b *Browser) facts(e *cache.Element, rows int) *Facts {
	f := &Facts{Contents: b.Contents(e.Value, rows), Bytes: e.Value.Size(), Size: len(e.Key) + e.Value.Size()}
	if at, expires := e.Ends(); expires {
		f.Left = new(max(at-1-b.Now(), 0))
	}
	for _, row := range f.Rows {
		for i := range row {
			row[i] = cellText(row[i])
		}
	}
	return f
}

// cellText returns the beginning of a member as text, or in hexadecimal if it is not UTF-8.
func cellText(member string) string {
	text := member
	if !utf8.ValidString(member) {
		text = "0x" + hex.EncodeToString([]byte(member[:min(len(member), maxCell)]))
	}
	if short, cut := truncateUTF8(text, maxCell); cut {
		return short + " …"
	}
	return text
}

// listedKey returns the list entry for a key. It includes Facts if there is a Browser and the key
// still exists.
func (b *dashboardHandler) listedKey(region, key string) Listed {
	k := Listed{ID: idOf(key), Name: nameOf(key, maxText)}
	if b.Browser == nil {
		return k
	}
	if e, found := b.Browser.Peek(region, key); found {
		k.Facts = b.Browser.facts(&e, 0)
	}
	return k
}

// A TreeLevel lists the folders and keys directly below a prefix, as far as one request has scanned
// the region.
type TreeLevel struct {
	Folders []Folder `json:"folders"` // the folders with the most keys
	Keys    []Listed `json:"keys"`
	Omitted int      `json:"omitted"` // keys with the prefix that are in neither list
	Scanned int      `json:"scanned"`
	// Next is the cursor for the rest of the region. It is a string, because a JSON number would
	// lose digits.
	Next string `json:"next,omitempty"`
}

// A Folder is a prefix that several keys share.
type Folder struct {
	Listed
	Keys  int   `json:"keys"`
	Bytes int64 `json:"bytes,omitempty"` // the sum of the sizes of its keys
}

// A keyBranch counts the keys that share one more colon-terminated part after the prefix. For the
// prefix "shop:", one branch might be "shop:cart:".
type keyBranch struct {
	keys  int
	bytes int64
	first string
}

// A keyGrouper groups the keys that start with prefix into branches.
type keyGrouper struct {
	prefix   string
	branches map[string]*keyBranch // keyed by the prefix that a branch's keys share, such as "shop:cart:"
	leaves   []string              // keys without a further colon; at most maxBranches
	matched  int
}

// addAll adds the keys that have the prefix. sizes may be nil.
func (s *keyGrouper) addAll(keys []string, sizes func(keys []string) []int64) {
	keys = slices.DeleteFunc(keys, func(key string) bool { return !strings.HasPrefix(cache.KeyText(key), s.prefix) })
	bytes := make([]int64, len(keys))
	if sizes != nil {
		copy(bytes, sizes(keys))
	}
	for i, key := range keys {
		s.add(key, bytes[i])
	}
}

func (s *keyGrouper) add(key string, bytes int64) {
	text := cache.KeyText(key)
	rest := text[len(s.prefix):]
	s.matched++
	// A colon at the very start does not count: Django's keys begin with ":1:".
	skipped := min(len(rest), 1)
	colon := strings.IndexByte(rest[skipped:], ':')
	if colon < 0 {
		if len(s.leaves) < maxBranches {
			s.leaves = append(s.leaves, key)
		}
		return
	}
	prefix := text[:len(s.prefix)+skipped+colon+1]
	if b := s.branches[prefix]; b != nil {
		b.keys++
		b.bytes += bytes
	} else if len(s.branches) < maxBranches {
		s.branches[prefix] = &keyBranch{1, bytes, key}
	}
}

// finish returns the prefixes with the most keys as folders, and the keys to list individually. If
// a prefix has only one key, or is too long, its first key is listed instead of a folder.
func (s *keyGrouper) finish() (folders []Folder, keys []string) {
	keys, folders = s.leaves, []Folder{}
	larger := func(a, b string) int { return cmp.Or(s.branches[b].keys-s.branches[a].keys, strings.Compare(a, b)) }
	for _, prefix := range slices.SortedFunc(maps.Keys(s.branches), larger) {
		switch b := s.branches[prefix]; {
		case b.keys == 1 || len(prefix) > maxName:
			keys = append(keys, b.first)
		case len(folders) < maxFolders:
			folders = append(folders, Folder{Listed{ID: idOf(prefix), Name: nameOf(cache.PlainKey(prefix), maxName)}, b.keys, b.bytes})
		}
	}
	slices.Sort(keys)
	return folders, keys[:min(len(keys), defaultKeys)]
}

// tree responds with the TreeLevel for a prefix. Keys are scanned in hash order, so a partial scan
// is a fair sample of the region.
func (b *dashboardHandler) tree(r *http.Request) (any, error) {
	q := r.URL.Query()
	region := q.Get("region")
	prefix, prefixErr := base64.RawURLEncoding.DecodeString(q.Get("prefix"))
	cursor, cursorErr := strconv.ParseUint(cmp.Or(q.Get("cursor"), "0"), 10, 64)
	if prefixErr != nil || cursorErr != nil {
		return nil, fmt.Errorf("%w: prefix and cursor must come from an earlier response", ErrRequest)
	}
	if err := b.front.checkRegionExists(region); err != nil {
		return nil, err
	}
	s := keyGrouper{prefix: string(prefix), branches: map[string]*keyBranch{}}
	var sizes func(keys []string) []int64
	if b.Browser.Bytes != nil {
		sizes = func(keys []string) []int64 { return b.Browser.Bytes(region, keys) }
	}
	level := TreeLevel{Keys: []Listed{}}
	// Scan up to maxScanned keys. If the region has more, the client can continue at level.Next.
	for range maxScanned / scanStep {
		var keys []string
		keys, cursor = b.Browser.Scan(region, cursor, scanStep)
		level.Scanned += len(keys)
		s.addAll(keys, sizes)
		if cursor == 0 {
			break
		}
	}
	if cursor != 0 {
		level.Next = strconv.FormatUint(cursor, 10)
	}
	// Count as omitted the matching keys that are neither listed nor in a listed folder.
	folders, keys := s.finish()
	level.Folders, level.Omitted = folders, s.matched-len(keys)
	for _, f := range folders {
		level.Omitted -= f.Keys
	}
	for _, key := range keys {
		level.Keys = append(level.Keys, b.listedKey(region, key))
	}
	return level, nil
}
