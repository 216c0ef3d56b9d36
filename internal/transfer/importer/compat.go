// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"io"
	"maps"
	"slices"

	"lateral/internal/transfer/rdb"
)

// storeEach sends the keys of an RDB file one by one. It is the fallback for a service of release
// c582e3b, which cannot load files.
func (j *importJob) storeEach(ctx context.Context, file io.Reader, existing Policy, c *fileCensus) error {
	if err := c.checkCounts(existing); err != nil {
		return err
	}
	j.note("the service runs an earlier build: its memory is not checked first, and its clients see the keys arrive")
	if existing == Flush {
		if err := j.target.flushAll(); err != nil {
			return err
		}
	}
	j.result.Keys, j.result.Expired = 0, 0
	_, err := j.eachEntry(context.WithoutCancel(ctx), file, func(e *rdb.Entry, _ int64) error {
		j.report(Loading, int64(j.result.Keys+j.result.Expired), int64(c.total))
		if expired(e) {
			j.result.Expired++
			return nil
		}
		j.result.Keys++
		return j.target.store(e)
	})
	if err == nil {
		err = j.target.awaitReplies()
	}
	if err != nil {
		return err
	}
	return j.target.checkEvictions()
}

func (c *fileCensus) checkCounts(existing Policy) error {
	for _, name := range slices.Sorted(maps.Keys(c.keys)) {
		switch r, keys := c.job.target.layout.Regions[name], c.keys[name]; {
		case r.MaxKeys < 0:
		case keys > r.MaxKeys:
			return errorWithRemedy("raise its MaxObjects", "region %s has MaxObjects=%d, and would get %d keys", name, r.MaxKeys, keys)
		case existing == Merge && r.Keys+keys > r.MaxKeys: // the region would evict its existing keys
			return errorWithRemedy("raise its MaxObjects, or use --flush",
				"region %s has MaxObjects=%d, and would get up to %d keys in addition to its %d", name, r.MaxKeys, keys, r.Keys)
		}
	}
	return nil
}
