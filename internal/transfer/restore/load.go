// SPDX-License-Identifier: Apache-2.0

package restore

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"math"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/transfer/bulkload"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/rdb/export"
)

// fileVersion is an RDB version that can represent every value.
const fileVersion = rdb.Redis74

// EmptyFile returns a file without keys.
func EmptyFile() io.ReaderAt {
	var b bytes.Buffer
	rdb.NewWriter(&b, fileVersion, 0).Close()
	return bytes.NewReader(b.Bytes())
}

// A fileRecord is an unexpired key from the RDB file, or one part of a large key.
type fileRecord struct {
	entry  rdb.Entry
	region *keyspace.Region
	put    bulkload.Put

	// The remaining fields describe the earlier parts of the same key.
	isExpired bool                   // the key had expired before its first part
	isPresent bool                   // the cluster had the key before its first part; see keepsPresentKey
	isCreated bool                   // a part had a value; all fields of the others had expired
	offset    int                    // the length of a string so far
	listEnd   *collection.Collection // the previous part of a list, or nil
}

// each calls f for every record of the file, and counts the keys in the Status. The records of the
// regions for which isStaged returns true are encoded for a stage, which takes a large key in parts.
func (j *Job) each(ctx context.Context, file io.ReaderAt, isStaged func(*keyspace.Region) bool, f func(*fileRecord) error) error {
	in := rdb.NewReader(io.NewSectionReader(file, 0, math.MaxInt64))
	in.ShareMemory()
	whole := func(e *rdb.Entry) bool {
		key, err := j.config.Space.Resolve(j.databaseOf(e), e.Key)
		return err == nil && !isStaged(key.Region)
	}
	var r fileRecord
	var failure error
	take := func(e *rdb.Entry) error {
		if ctx.Err() != nil {
			failure = context.Cause(ctx)
		} else {
			r.entry = *e
			r.entry.Database = j.databaseOf(e)
			failure = j.handleRecord(ctx, &r, isStaged, f)
		}
		return failure
	}
	var last rdb.Entry
	for failure == nil {
		var err error
		last, err = in.NextInParts(whole, take)
		if err == io.EOF {
			j.libraries.sources = in.Libraries()
			return context.Cause(ctx)
		}
		if err != nil {
			return cmp.Or(failure, err)
		}
		take(&last)
	}
	return failure
}

// databaseOf returns the database into which an entry of the file is loaded.
func (j *Job) databaseOf(e *rdb.Entry) int {
	if number, renumbered := j.options.Renumber[e.Database]; renumbered {
		return number
	}
	return e.Database
}

func (j *Job) handleRecord(ctx context.Context, r *fileRecord, isStaged func(*keyspace.Region) bool, f func(*fileRecord) error) error {
	e := &r.entry
	key, err := j.config.Space.Resolve(e.Database, e.Key)
	if (err == nil && !j.affects(key.Region)) || !j.options.Scope.Selects(e.Key) {
		return nil
	}
	if !e.Later {
		r.isExpired = e.Expires != 0 && e.Expires <= time.Now().UnixMilli()
		r.isPresent, r.isCreated, r.offset, r.listEnd = false, false, 0, nil
	}
	lives := !r.isExpired
	if lives && err == nil {
		r.region = key.Region
		r.put = bulkload.Put{Region: key.Region.Name(), StagedKey: journal.StagedKey{Key: key.Name, Expires: e.Expires}}
		if isStaged(key.Region) {
			lives, err = r.encodeForStage()
		} else {
			r.put.Key, e.Text = strings.Clone(key.Name), strings.Clone(e.Text) // the region may retain them
			r.put.Value, lives, err = command.Import(&e.Value, key.Region.AtCurrentTime())
		}
	}
	if err != nil && !r.isExpired {
		return r.failed(err)
	}
	err = nil
	kept := false
	if lives {
		kept, err = j.keepsPresentKey(ctx, r)
	}
	if lives && !kept && err == nil {
		err = f(r)
	}
	switch {
	case err != nil, r.entry.More:
	case kept:
		j.update(func(s *Status) { s.Kept++ })
	case lives, r.isCreated:
		j.update(func(s *Status) { s.Keys++ })
	default:
		j.update(func(s *Status) { s.Expired++ })
	}
	return err
}

// encodeForStage sets the value of r.put. lives is false if all fields of the record have expired.
func (r *fileRecord) encodeForStage() (lives bool, err error) {
	e := &r.entry
	switch {
	case e.Length > changelog.MaxString:
		return false, fmt.Errorf("%w: a string of more than %d MiB", cache.ErrTooLarge, changelog.MaxString>>20)
	case e.Kind == rdb.String && e.Later:
		patch := changelog.AppendRun(changelog.BeginPatch(nil, e.Length), r.offset, e.Text)
		r.put.Value = cache.Value{Bytes: borrow.String(patch), Form: changelog.FormPatch}
	case e.Kind == rdb.String:
		r.put.Value = cache.Value{Bytes: e.Text}
	default:
		// The positions of a list's items continue from those of the previous part. The members of
		// other collections do not depend on earlier parts.
		edit := cmp.Or(r.listEnd, collection.Empty(export.KindOf(&e.Value))).Edit()
		edit.SetPlain()
		export.Add(edit, &e.Value, command.ClockOf(r.region.AtCurrentTime()))
		if edit.Len() == 0 {
			return false, nil
		}
		operations := borrow.String(edit.AppendOperations(make([]byte, 0, edit.OperationsSize())))
		r.put.Value = cache.Value{Bytes: operations, Form: changelog.FormOperations}
		if e.Kind == rdb.List && e.More {
			r.listEnd = collection.Empty(collection.List).ForkPlain()
			err = r.listEnd.Replay(operations)
		}
	}
	r.put.Later, r.isCreated = r.isCreated, true
	r.offset += len(e.Text)
	return true, err
}

func (r *fileRecord) failed(err error) error {
	return fmt.Errorf("key %.100q of database %d: %w", r.entry.Key, r.entry.Database, err)
}

// measure reads the file, and computes in j.plan how much each region will grow.
func (j *Job) measure(ctx context.Context, file io.ReaderAt) error {
	j.enter(Measuring)
	j.plan = bulkload.Plan{Growth: map[string]bulkload.Size{}, Sizes: map[string]bulkload.Size{}, Clears: j.options.Flush, Evicts: j.options.Evict}
	seen := newDuplicateFinder(j.config.Space)
	var size bulkload.Size
	err := j.each(ctx, file, (*keyspace.Region).HasAllKeysInEngine, func(r *fileRecord) error {
		part, replaced, err := j.config.Node.Measure(&r.put, !j.plan.Clears && (j.options.Merge || j.options.Scope.IsPartial()))
		if err != nil {
			return r.failed(err)
		}
		// Add up the parts of a large key, and count the key after its last part.
		if !r.put.Later {
			size = bulkload.Size{}
		}
		size.Add(part)
		if r.entry.More {
			return nil
		}
		repeated := seen.add(r)
		if repeated {
			return nil
		}
		j.plan.Largest = max(j.plan.Largest, size.Memory)
		growth, total := j.plan.Growth[r.put.Region], j.plan.Sizes[r.put.Region]
		growth.Grow(size, replaced)
		total.Add(size)
		j.plan.Growth[r.put.Region], j.plan.Sizes[r.put.Region] = growth, total
		return nil
	})
	if err != nil {
		return err
	}
	return j.completePlan(ctx)
}

// completePlan adds to the plan the regions that receive no keys, but will be cleared, or are still
// marked by an interrupted import. It waits until every region of the plan has loaded its data, and
// checks that it is writable.
func (j *Job) completePlan(ctx context.Context) (err error) {
	if j.endsDamage, err = j.config.Node.Damage().Waits(j.replacesAll()); err != nil {
		return err
	}
	j.config.Space.OpenUsed()
	clearsAll := j.plan.Clears && (j.options.Scope == nil || !j.options.Scope.SparesOthers)
	for _, r := range j.config.Space.Regions() {
		if !j.affects(r) {
			continue
		}
		growth, getsKeys := j.plan.Growth[r.Name()]
		if !getsKeys && !clearsAll && !j.config.Node.Marked(r.Name()) {
			continue
		}
		j.plan.Growth[r.Name()] = growth
		if j.endsDamage {
			continue
		}
		if err := r.AwaitLoaded(ctx); err != nil {
			return err
		}
		if err := j.config.Node.CheckWritable(r.Name()); err != nil {
			return err
		}
	}
	return nil
}

// A duplicateFinder detects keys that the file has in several databases, but that map to the same
// key in this cluster.
type duplicateFinder struct {
	mappings map[*keyspace.Region]int
	seed     maphash.Seed
	seen     map[uint64]bool
}

func newDuplicateFinder(space *keyspace.Keyspace) *duplicateFinder {
	s := &duplicateFinder{mappings: map[*keyspace.Region]int{}, seed: maphash.MakeSeed(), seen: map[uint64]bool{}}
	for _, d := range space.Databases() {
		for _, r := range d.Regions {
			s.mappings[r]++
		}
	}
	return s
}

func (s *duplicateFinder) add(r *fileRecord) (repeated bool) {
	if s.mappings[r.region] < 2 {
		return false
	}
	id := maphash.Comparable(s.seed, keyspace.Key{Region: r.region, Name: r.put.Key})
	repeated = s.seen[id]
	s.seen[id] = true
	return repeated
}
