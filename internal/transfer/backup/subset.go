// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"slices"

	"lateral/internal/base/cache"
)

// Subset returns a Source that has only the keys of the listed regions that start with prefix. It
// takes no snapshot of any other region. source may already have left out the other keys.
func Subset(source Source, regions []string, prefix string) Source {
	return func(ctx context.Context, region string) (DatabaseSnapshot, string, error) {
		if !slices.Contains(regions, region) {
			return emptySnapshot{}, "", nil
		}
		snapshot, caveat, err := source(ctx, region)
		if err != nil || prefix == "" {
			return snapshot, caveat, err
		}
		return prefixSnapshot{snapshot, prefix}, caveat, nil
	}
}

type emptySnapshot struct{}

func (emptySnapshot) Take()                                       {}
func (emptySnapshot) Detach() error                               { return nil }
func (emptySnapshot) Each(int64, func(*cache.Element) bool) error { return nil }
func (emptySnapshot) Close()                                      {}

// A prefixSnapshot hides the keys that do not start with prefix.
type prefixSnapshot struct {
	DatabaseSnapshot
	prefix string
}

func (p prefixSnapshot) Each(now int64, yield func(*cache.Element) bool) error {
	return p.DatabaseSnapshot.Each(now, func(e *cache.Element) bool { return !cache.HasPrefix(e.Key, p.prefix) || yield(e) })
}

func (p prefixSnapshot) CatchUpWithWriters() error {
	if lagging, lags := p.DatabaseSnapshot.(laggingSnapshot); lags {
		return lagging.CatchUpWithWriters()
	}
	return nil
}
