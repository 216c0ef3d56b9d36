// SPDX-License-Identifier: Apache-2.0

package archiveclient

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/jcs"
	"lateral/internal/regions/region"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/rdb/export"
)

// A flushReplay rebuilds a region as it was just before a flush. It replays the snapshot and logs
// up to the flush record, with the same code that a service uses at startup.
//
// The host may not have the memory for a second copy of the data, so the keys are split by hash
// over several passes. A key's records are independent of other keys, except for COPY and RENAME.
// Every pass therefore also rebuilds the source keys of these commands.
type flushReplay struct {
	out        *rdb.Writer
	content    func(persist.Part) io.ReaderAt
	progress   func(string)
	now, ahead int64
	passBytes  int64

	flush   archive.KeptFlush
	sources map[regionKey]bool
}

type regionKey struct{ region, key string }

const defaultPassBytes, maxPasses = 64 << 20, 8

var errFlushReached = errors.New("the flush is reached")

func (r *flushReplay) write(ctx context.Context) error {
	bytes, err := r.survey(ctx)
	passes := uint64(min(bytes/r.passBytes+1, maxPasses))
	seed := maphash.MakeSeed()
	for pass := uint64(0); pass < passes && err == nil; pass++ {
		r.progress(fmt.Sprintf("reading database %d: part %d of %d", r.flush.Database, pass+1, passes))
		err = r.writePass(ctx, func(key string) bool { return maphash.String(seed, key)%passes == pass })
	}
	return err
}

// survey reads the files once to find the source keys of COPY and RENAME. It returns a rough upper
// bound for the memory that the region needs.
func (r *flushReplay) survey(ctx context.Context) (bytes int64, err error) {
	const perKey = 64
	r.sources = map[regionKey]bool{}
	err = r.read(ctx, func(name string) persist.Target {
		return persist.TargetFunc(func(_ byte, c *cache.Change) error {
			if from, key, copies := changelog.SourceOf(c); copies {
				r.sources[regionKey{strings.Clone(from), strings.Clone(key)}] = true
			}
			if name == r.flush.Region {
				bytes += int64(perKey + len(c.Element.Key) + len(c.Element.Value.Bytes))
			}
			return nil
		})
	})
	return bytes, err
}

// read passes each record before the flush to the target that open returns for its region.
func (r *flushReplay) read(ctx context.Context, open func(region string) persist.Target) error {
	err := persist.Replay(r.flush.Files, r.content, func(name string) persist.Target {
		name = strings.TrimPrefix(name, archive.LoggedFlushPrefix)
		target := open(name)
		return persist.TargetFunc(func(kind byte, c *cache.Change) error {
			if (c.Op == cache.RemoveAll || changelog.IsSwitch(c)) && c.Element.Stamp == r.flush.Stamp && name == r.flush.Region {
				return errFlushReached
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			return target.Restore(kind, c)
		})
	})
	switch {
	case errors.Is(err, errFlushReached):
		return nil
	case err == nil && !r.flush.Behind:
		return errors.New("its log is damaged, and ends before the flush")
	}
	return err
}

// writePass rebuilds the keys for which inShare returns true, and writes them to the RDB file.
func (r *flushReplay) writePass(ctx context.Context, inShare func(key string) bool) error {
	regions := map[string]*journal.Dataset{}
	copies := &journal.Copies{Dataset: func(name string) *journal.Dataset { return regions[name] }}
	err := r.read(ctx, func(name string) persist.Target {
		return persist.TargetFunc(func(kind byte, c *cache.Change) (err error) {
			own := name == r.flush.Region && inShare(c.Element.Key)
			// Skip records that this pass does not need. Removals of key ranges and the steps of an
			// import are always needed, because they may affect any key.
			if !own && kind != journal.Range && c.Element.Key != store.ImportMarker && !r.sources[regionKey{name, c.Element.Key}] {
				return nil
			}
			if regions[name] == nil {
				regions[name], err = r.newRegion(name, copies)
			}
			if err != nil {
				return err
			}
			return regions[name].Restore(r.now, kind, c, journal.Files)
		})
	})
	rebuilt := regions[r.flush.Region]
	if err != nil || rebuilt == nil {
		return err
	}
	// Write only this pass's keys. Skip the keys that were rebuilt only because a COPY or RENAME
	// reads them.
	rebuilt.Table.Each(func(rec store.Record) bool {
		_, named := jcs.ClientKey(rec.Key)
		if rec.State == cache.Live && named && inShare(rec.Key) {
			err = export.Write(r.out, r.flush.Database, rec.Element, r.now, r.ahead)
		}
		return err == nil
	})
	return err
}

// newRegion creates a scratch region for the replay. If the flushed region merged writes from
// peers, the scratch region does too, because its records may depend on tombstones. The same
// setting suits the source regions, since values are copied only between regions of the same mode.
func (r *flushReplay) newRegion(name string, copies *journal.Copies) (*journal.Dataset, error) {
	s := region.Settings{Name: name, MaxObjects: -1, Attr: cache.DefaultAttributes, Copies: copies}
	if r.flush.Replicated {
		s.Auxiliaries = []region.Binding{{Kind: cache.Lateral, Aux: noPeers{}, Filters: region.Filters{UseLateral: true, AllowPut: true}}}
	}
	made, err := region.New(s, new(cache.Clock), converge.New(0))
	if err != nil {
		return nil, err
	}
	return made.Dataset(), nil
}

type noPeers struct{}

func (noPeers) Note(cache.Change) {}

func (noPeers) Fetch(context.Context, string, string) (cache.Element, bool, error) {
	return cache.Element{}, false, nil
}
