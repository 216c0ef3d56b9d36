// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// Usage says where the memory and the reads of one node go. Each list has the top entries.
type Usage struct {
	Regions, Prefixes, Largest []Share // by bytes of keys and values
	Hottest                    []Share // by reads per second
	Scanned, Elements          int     // if fewer were scanned, prefixes are extrapolated
}

// A Share is the part of a region, a prefix or a key.
type Share struct {
	Region, Key string
	Value       float64
	Elements    int
}

const (
	maxShares   = 15
	maxScanned  = 1 << 20 // elements, over all regions
	minScanned  = 1000    // of each region
	maxPrefixes = 10000   // of a region; further ones are counted as other
	sampleTime  = time.Second
)

// Usage samples the reads of a region, or with "" of all, for a second and scans its memory.
func (m *Monitor) Usage(ctx context.Context, region string) (u Usage, err error) {
	release, err := acquire(ctx, m.scanning)
	if err != nil {
		return u, err
	}
	defer release()
	regions := slices.DeleteFunc(slices.Clone(m.source.Regions()), func(r Region) bool { return region != "" && r.Name() != region })
	u.Hottest = hottest(ctx, regions)
	elements := make([]int, len(regions))
	for i, r := range regions {
		st := r.Counters()
		elements[i] = st.Elements
		u.Elements += st.Elements
		u.Regions = rank(u.Regions, Share{Region: st.Region, Value: float64(st.Bytes), Elements: st.Elements})
	}
	for i, r := range regions {
		if elements[i] > 0 && ctx.Err() == nil {
			u.scan(r, elements[i], max(int(maxScanned*float64(elements[i])/float64(u.Elements)), minScanned))
		}
	}
	return u, ctx.Err()
}

func hottest(ctx context.Context, regions []Region) (top []Share) {
	stops := make([]func() ([]string, int), len(regions))
	for i, r := range regions {
		stops[i] = r.SampleReads()
	}
	began := time.Now()
	sleep.For(ctx, sampleTime)
	for i, stop := range stops {
		keys, weight := stop()
		seconds, counts := time.Since(began).Seconds(), map[string]int{}
		for _, k := range keys {
			counts[k]++
		}
		for k, n := range counts {
			if weight == 1 || n >= 4 { // fewer in a thinned sample are chance
				top = rank(top, Share{Region: regions[i].Name(), Key: k, Value: float64(n*weight) / seconds})
			}
		}
	}
	return top
}

func (u *Usage) scan(r Region, elements, limit int) {
	name, prefixes, scanned, scale := r.Name(), map[string]*Share{}, 0, 1.0
	for key, bytes := range r.Sizes {
		if scanned == limit {
			scale = float64(elements) / float64(scanned)
			break
		}
		scanned++
		u.Largest = rank(u.Largest, Share{Region: name, Key: key, Value: float64(bytes)})
		prefix := prefixOf(key)
		if len(prefixes) >= maxPrefixes && prefixes[prefix] == nil {
			prefix = other
		}
		s := prefixes[prefix]
		if s == nil {
			s = &Share{Region: name, Key: prefix}
			prefixes[prefix] = s
		}
		s.Value, s.Elements = s.Value+float64(bytes), s.Elements+1
	}
	u.Scanned += min(elements, limit)
	for _, s := range prefixes {
		s.Value, s.Elements = s.Value*scale, int(float64(s.Elements)*scale)
		u.Prefixes = rank(u.Prefixes, *s)
	}
}

// prefixOf returns the group of a key, or its start up to the first separator. A separator
// at the very start does not count: Django's keys begin with ":1:".
func prefixOf(key string) string {
	if group, _, ok := cache.SplitGroup(key); ok {
		return group + "/"
	}
	if key = cache.KeyText(key); key != "" {
		for _, separators := range []string{":", "/|._"} {
			if i := strings.IndexAny(key[1:], separators); i >= 0 {
				return key[:i+2]
			}
		}
	}
	return "(no prefix)"
}

// rank inserts a share into a list of the largest.
func rank(top []Share, s Share) []Share {
	if s.Value == 0 || len(top) == maxShares && s.Value <= top[maxShares-1].Value {
		return top
	}
	i, _ := slices.BinarySearchFunc(top, s, func(a, b Share) int { return cmp.Or(cmp.Compare(b.Value, a.Value), cmp.Compare(a.Key, b.Key)) })
	top = slices.Insert(top, i, s)
	return top[:min(len(top), maxShares)]
}
