// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strconv"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// BenchmarkWrite measures local and received writes in a replicated region, on both the in-place
// fast path and the general path.
func BenchmarkWrite(b *testing.B) {
	const keyCount = 1024
	value := strings.Repeat("v", 100)
	for _, c := range []struct {
		name  string
		write func(r *Region, key string, i int) (ok bool)
	}{
		{"inplace/put", func(r *Region, key string, _ int) bool { return r.PutBytes(base, key, value, nil, false) }},
		{"inplace/receive", func(r *Region, key string, i int) bool {
			c := peerPut(key, value, i)
			if i >= keyCount {
				c.Replaced = peerPut(key, value, i-keyCount).Stamp
			}
			rep, _ := r.Apply(base, c)
			return rep.Stamp == c.Stamp
		}},
		{"general/put", func(r *Region, key string, _ int) bool {
			_, err := r.Apply(base, cache.Command{Op: cache.Update, Key: key, Value: text(value)})
			return err == nil
		}},
		{"general/receive", func(r *Region, key string, i int) bool {
			c := peerPut(key, value, i)
			rep, _ := r.Apply(base, c)
			return rep.Stamp == c.Stamp
		}},
		{"general/remove", func(r *Region, key string, _ int) bool {
			_, err := r.Apply(base, cache.Command{Op: cache.Remove, Key: key})
			return err == nil
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			r := benchRegion(b, Replicate, Settings{MaxObjects: -1})
			keys, _ := benchFill(r, keyCount)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				ok := c.write(r, keys[i%keyCount], i)
				if !ok {
					b.Fatalf("write %d was declined", i)
				}
			}
		})
	}
}

// peerPut returns a put from node 2 whose timestamp increases with i.
func peerPut(key, value string, i int) cache.Command {
	stamp := at(1, 2)
	stamp.Time += uint64(i)
	return cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: key, Value: text(value), Stamp: stamp}
}

// putHash stores a hash with the fields "0", "1" and so on, each with the value "old".
func putHash(r *Region, key string, fields int) {
	edit := collection.Replace(collection.Hash)
	for i := range fields {
		edit.Set(strconv.Itoa(i), "old")
	}
	r.Apply(base, cache.Command{Op: cache.Put, Key: key, Value: edit.Value()})
}
