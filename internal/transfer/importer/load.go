// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/rdb"
)

// load checks a whole RDB file, and then stores its keys on the target.
func (j *importJob) load(ctx context.Context, f *os.File, existing Policy) error {
	c, err := j.planLoad(ctx, f, existing)
	if err != nil {
		return err
	}
	if j.deadlines != nil {
		j.target.written = map[string]bool{}
		for region := range c.keys {
			j.target.written[region] = true
		}
	}
	if err := j.withProtection(func() error { return j.loadPlanned(ctx, c.total) }); err != nil {
		return err
	}
	return j.takeSettings()
}

// planLoad checks that the target can load an RDB file, and asks the operator. It changes nothing.
func (j *importJob) planLoad(ctx context.Context, f *os.File, existing Policy) (*fileCensus, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	size := info.Size()
	// Let the service measure the file while this process checks it. With a map of databases, the
	// service's options depend on the result of the check.
	var affected []string
	startPlan := sync.OnceValue(func() error {
		return j.startPlan(ctx, io.NewSectionReader(f, 0, size), j.loadOptions(existing, affected))
	})
	if len(j.config.Databases) == 0 && startPlan() != nil {
		return nil, startPlan()
	}
	// The check finds damage and unsupported keys before anything is changed.
	var entry rdb.Entry
	c := fileCensus{job: j, keys: map[string]int{}, shared: map[uint64]sharedKey{}}
	c.libraries, err = j.eachEntry(ctx, io.NewSectionReader(f, 0, size), func(e *rdb.Entry, offset int64) error {
		j.report(Checking, offset, size)
		// Work on a copy, because the reader still needs the source's number for the key's next part.
		entry = *e
		var err error
		entry.Database, err = j.config.Databases.targetOf(e.Database)
		if err != nil {
			return err
		}
		j.deadlines.learn(&entry)
		return c.add(&entry)
	})
	if err == nil {
		err = j.target.readLayout()
	}
	if err != nil {
		return nil, err
	}
	affected = c.affectedRegions(existing)
	effects, irreversible, err := c.checkExisting(existing, affected)
	if err != nil {
		return nil, err
	}
	if err := startPlan(); err != nil {
		return nil, err
	}
	plan, err := j.awaitPlan(ctx, c.total)
	if err != nil {
		return nil, err
	}
	switch {
	case plan.Pause == "", j.result.PassesThrough: // clients that are passed through do not wait for a load
	case len(effects) == 0: // a pause alone is no reason to ask
		j.note("%s", plan.Pause)
	default:
		effects = append(effects, plan.Pause)
	}
	return &c, j.confirm(irreversible, effects...)
}

func expired(e *rdb.Entry) bool { return e.Expires != 0 && e.Expires <= time.Now().UnixMilli() }

// eachEntry calls f for each key in an RDB file. A large key is passed in several parts. It
// returns the sources of the file's function libraries.
func (j *importJob) eachEntry(ctx context.Context, file io.Reader, f func(e *rdb.Entry, offset int64) error) (libraries []string, err error) {
	r := rdb.NewReader(file)
	r.ShareMemory()
	part := func(e *rdb.Entry) error {
		if ctx.Err() != nil {
			return errInterrupted
		}
		return f(e, r.Offset())
	}
	var e rdb.Entry
	for ctx.Err() == nil {
		e, err = r.NextInParts(nil, part)
		if err == io.EOF {
			for _, text := range r.Notes() {
				j.note("%s", text)
			}
			j.noteLibraries(r.Libraries()...)
			return r.Libraries(), r.CheckEnd()
		}
		if err == nil {
			err = f(&e, r.Offset())
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, errInterrupted
}

// A fileCensus holds what the checking pass has learned about an RDB file.
type fileCensus struct {
	job    *importJob
	total  int
	keys   map[string]int       // number of unexpired keys per region
	shared map[uint64]sharedKey // keys visible in several databases, by the hash of region and key

	libraries []string // the sources of the function libraries

	// sum accumulates over the parts of the current key.
	sum maphash.Hash
}

type sharedKey struct {
	database int
	value    uint64 // hash of the value
}

var seed = maphash.MakeSeed()

// add checks and counts a key, or one part of a large key.
func (c *fileCensus) add(e *rdb.Entry) error {
	t := c.job.target
	if !c.job.config.Scope.Selects(e.Key) {
		return nil
	}
	if !e.Later {
		c.total++
		c.sum.Reset()
	}
	if err := t.ensureDB(e.Database); err != nil {
		return err
	}
	p := dbKey{e.Database, e.Key}
	if err := c.job.origins.claim(t, p); err != nil {
		return err
	}
	if expired(e) {
		return nil
	}
	region, prefix := t.regionOf(p)
	if err := c.checkFits(e, region); err != nil {
		return err
	}
	// If several databases map to the same keys, count each key once and check that the values
	// agree.
	if prefix != "" || t.isShared(region) {
		repeated, err := c.addShared(e, region)
		if repeated {
			return err
		}
	}
	if !e.More {
		c.keys[region]++
	}
	return nil
}

// isShared reports whether more than one database maps to a region.
func (t *target) isShared(region string) bool {
	n := 0
	for _, name := range t.layout.Databases {
		if name == region {
			n++
		}
	}
	return n > 1
}

// addShared records a key that is visible in several databases, and reports whether it has been
// seen before. It returns an error if the two values differ. Equal values are fine, and occur in
// Lateral's own backups.
func (c *fileCensus) addShared(e *rdb.Entry, region string) (repeated bool, err error) {
	payload, err := rdb.Payload(&e.Value, rdb.Redis74)
	c.sum.Write(payload)
	if e.More {
		return false, err
	}
	id := maphash.Comparable(seed, [2]string{region, e.Key})
	key := sharedKey{e.Database, c.sum.Sum64()}
	other, repeated := c.shared[id]
	c.shared[id] = key
	if repeated && other.value != key.value {
		err = errorWithRemedy("remove one of them, or change RespMap", "databases %d and %d have different values under the key %.100q, which is one key in region %s",
			other.database, e.Database, e.Key, region)
	}
	return repeated, err
}

// checkFits returns an error if the region would reject the key.
func (c *fileCensus) checkFits(e *rdb.Entry, region string) error {
	const escape = 2 // bytes added to a key that is empty or ends with a colon
	r := c.job.target.layout.Regions[region]
	mode, p := coherence.Mode(r.Mode), dbKey{e.Database, e.Key}
	if len(e.Key) > cache.MaxKey-escape {
		return fmt.Errorf("%v is longer than %d KiB", p, cache.MaxKey>>10)
	}
	if e.Kind == rdb.Stream && len(e.Stream.Groups) > 0 && (mode == coherence.Replicate || mode.Invalidated()) {
		return errorWithRemedy("give the region Mode=ordered", "%v has consumer groups, which region %s cannot hold with Mode=%s", p, region, mode)
	}
	if e.Expires == 0 && r.TTLMillis > 0 {
		c.job.note("keys without a TTL get that of %s, %v", textfmt.Region(region), time.Duration(r.TTLMillis)*time.Millisecond)
	}
	return nil
}
