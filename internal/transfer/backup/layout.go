// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"lateral/cache"
	"lateral/internal/redis/keyspace"
)

// A Layout says where a node stores keys, and how much room it has there. An import checks its data by it.
type Layout struct {
	Databases map[int]string    `json:"databases"` // the regions of those that are open
	Prefixes  []Prefix          `json:"prefixes"`  // the longest first
	Regions   map[string]Region `json:"regions"`

	LoadsFiles bool `json:"loads_files"` // the node has LATERAL.IMPORT and LATERAL.CHANGED
	MaxRequest int  `json:"max_request"` // bytes that a request may have at present; 0: not known
}

// A Prefix sends keys to a region, in every database.
type Prefix struct {
	Text   []byte `json:"text"`
	Region string `json:"region"`
}

// A Region is a part of the status of one.
type Region struct {
	Mode      string `json:"mode"`
	Keys      int    `json:"keys"`     // in memory and on disks; one that is in both counts twice
	MaxKeys   int    `json:"max_keys"` // < 0: no limit, or a tier takes the rest
	Lost      uint64 `json:"lost"`     // keys that were evicted, and are in no tier
	HasDisk   bool   `json:"has_disk"`
	Queued    int    `json:"queued"`      // for its disks
	TTLMillis int64  `json:"lifetime_ms"` // of a key that has none of its own; 0: for ever
}

// LayoutOf describes a keyspace.
func LayoutOf(space *keyspace.Keyspace, statusOf func(region string) cache.RegionStatus) Layout {
	space.OpenUsed()
	l := Layout{Databases: map[int]string{}, Regions: map[string]Region{}}
	for index, d := range space.Databases() {
		l.Databases[index] = d.Base.Name()
	}
	for _, p := range space.Prefixes() {
		l.Prefixes = append(l.Prefixes, Prefix{[]byte(p.Text), p.Region.Name()})
	}
	for _, r := range space.Regions() {
		l.Regions[r.Name()] = regionOf(statusOf(r.Name()), r.Attributes())
	}
	return l
}

func regionOf(status cache.RegionStatus, defaults *cache.Attributes) Region {
	r := Region{Mode: status.Mode, Keys: status.Elements, MaxKeys: status.MaxObjects, Lost: status.Stats.Evictions}
	r.HasDisk = len(status.Disks) > 0
	if r.HasDisk || len(status.Remotes) > 0 {
		r.MaxKeys, r.Lost = -1, 0
	}
	for _, d := range status.Disks {
		r.Keys += d.Elements + d.Queued
		r.Queued += d.Queued
		r.Lost += d.Lost + d.Evicted
	}
	if !defaults.Eternal {
		r.TTLMillis = defaults.MaxLife.Milliseconds()
		if idle := defaults.MaxIdle.Milliseconds(); idle > 0 && (r.TTLMillis <= 0 || idle < r.TTLMillis) {
			r.TTLMillis = idle
		}
	}
	return r
}
