// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/restore"
)

// staleKeys tracks the keys that may differ between source and target. They are repaired in rounds,
// one round at a time: a group of keys is fetched from the source, and later stored on the target.
type staleKeys struct {
	waiting   []dbKey        // keys not fetched yet, oldest first
	isWaiting map[dbKey]bool // the keys in waiting, as a set
	added     int            // total number of keys ever added to waiting
	taken     int            // total number of keys ever fetched
	stored    int            // total number of keys ever stored

	// fetched holds the values that were read from the source for the current round. They are valid
	// at the replication offset in the next field, which the import has not passed yet. A nil entry
	// means that the key did not exist. The map is nil between rounds.
	fetched map[dbKey]*rdb.Entry
	offset  int64
}

// roundKeys limits the keys per round, because the source serves no other client while it dumps
// them.
const roundKeys = 256

func (s *staleKeys) add(keys []dbKey) {
	if s.isWaiting == nil {
		s.isWaiting = map[dbKey]bool{}
	}
	for _, p := range keys {
		if !s.isWaiting[p] {
			s.isWaiting[p] = true
			s.waiting = append(s.waiting, p)
			s.added++
		}
	}
}

// touch is called with the keys of a write, and reports whether any of them is stale. If so, the
// write may have spread wrong data to the other keys, so touch queues them all to be copied again,
// unless they have all been fetched already. Keys that are written together are thus copied
// together.
func (s *staleKeys) touch(keys []dbKey) (stale bool) {
	covered := 0
	for _, p := range keys {
		if _, fetched := s.fetched[p]; fetched {
			covered++
		}
		stale = stale || s.isWaiting[p]
	}
	if covered < len(keys) && (stale || covered > 0) {
		s.add(keys)
	}
	return stale || covered > 0
}

// dueBefore reports whether the fetched keys must be stored before applying the command or
// transaction that ends at the given replication offset.
func (s *staleKeys) dueBefore(end int64) bool { return s.fetched != nil && s.offset < end }

// mark returns a token for the keys that are stale at this moment. repaired reports whether all of
// them have been stored.
func (s *staleKeys) mark() int              { return s.added }
func (s *staleKeys) repaired(mark int) bool { return s.stored >= mark }

// repair starts a round if keys are waiting, and stores each round whose offset the import has
// reached.
func (f *streamApplier) repair(ctx context.Context) error {
	s := &f.stale
	for {
		if s.fetched == nil && len(s.waiting) > 0 {
			if err := f.fetch(ctx); err != nil {
				return err
			}
		}
		if s.fetched == nil || s.offset > f.applied {
			return nil
		}
		if err := f.storeRepairs(); err != nil {
			return err
		}
	}
}

// fetch starts a round by reading the oldest stale keys from the source.
func (f *streamApplier) fetch(ctx context.Context) error {
	s := &f.stale
	keys := s.waiting[:min(len(s.waiting), roundKeys)]
	// Use one transaction, so that the values correspond exactly to the offset in INFO.
	requests := [][]string{{"MULTI"}, {"INFO", "replication"}, {"TIME"}}
	for _, p := range keys {
		requests = append(requests, []string{"SELECT", strconv.Itoa(f.config.Databases.sourceOf(p.database))}, []string{"DUMP", p.key}, []string{"PTTL", p.key})
	}
	replies, err := f.control.DoAll(ctx, append(requests, []string{"EXEC"})...)
	if err != nil {
		return fmt.Errorf("%v has to be copied again, and the source does not dump it: %w", keys[0], err)
	}
	results := replies[len(replies)-1].Items
	if len(results) != len(requests)-1 {
		return f.control.Failed(respclient.ErrProtocol)
	}
	s.offset, err = f.offsetIn(results[0])
	now, _ := timeOf(results[1])
	s.fetched = map[dbKey]*rdb.Entry{}
	for i := 0; i < len(keys) && err == nil; i++ {
		s.fetched[keys[i]], err = entryOf(keys[i], results[3+3*i], results[4+3*i], now)
		delete(s.isWaiting, keys[i])
	}
	s.taken += len(keys)
	s.waiting = s.waiting[len(keys):]
	return err
}

// storeRepairs writes the keys of the current round to the target, and ends the round.
func (f *streamApplier) storeRepairs() error {
	s := &f.stale
	byDatabase := func(a, b dbKey) int { return a.database - b.database }
	keys := slices.SortedFunc(maps.Keys(s.fetched), byDatabase)
	var batch []sentUnit
	size := 0
	for i, p := range keys {
		e := s.fetched[p]
		words, err := storeRequest(p, e)
		if err != nil {
			return err
		}
		f.deadlines.forget(p)
		if e != nil {
			f.deadlines.learn(e)
		}
		const memberCost = 32
		if e != nil && e.Size(memberCost) >= f.target.layout.MaxRequest/2 {
			err = f.storeLarge(p, e)
		} else {
			batch = append(batch, sentUnit{writes: []sentWrite{{streamWrite: &streamWrite{p.database, words[0], words}, keys: []dbKey{p}}}})
			for _, word := range words {
				size += len(word)
			}
		}
		if err == nil && (size >= batchBytes || i == len(keys)-1) {
			err = f.storeBatch(batch)
			batch, size = nil, 0
		}
		if err != nil {
			return err
		}
	}
	f.result.Recopied += len(s.fetched)
	s.fetched, s.stored = nil, s.taken
	return f.target.pollEvictions()
}

// storeRequest returns the request that replaces a key by e, or removes the key if e is nil.
func storeRequest(p dbKey, e *rdb.Entry) ([]string, error) {
	if e == nil {
		return []string{"DEL", p.key}, nil
	}
	deadline := strconv.FormatInt(e.Expires, 10)
	switch {
	case e.Kind == rdb.String && e.Expires == 0:
		return []string{"SET", p.key, e.Text}, nil
	case e.Kind == rdb.String:
		return []string{"SET", p.key, e.Text, "PXAT", deadline}, nil
	}
	payload, err := rdb.Payload(&e.Value, rdb.Redis74)
	return []string{"RESTORE", p.key, deadline, string(payload), "REPLACE", "ABSTTL"}, err
}

// storeBatch sends the requests of storeRequest, and fails if the target refuses one.
func (f *streamApplier) storeBatch(batch []sentUnit) error {
	if err := f.send(batch); err != nil {
		return err
	}
	for _, u := range batch {
		if w := &u.writes[0]; w.refusal != nil {
			return refusedKey(w.keys[0], w.refusal)
		}
	}
	return nil
}

// storeLarge writes a repaired key that is too large for one request. It is uploaded as an RDB file,
// which the service loads in parts.
func (f *streamApplier) storeLarge(p dbKey, e *rdb.Entry) error {
	o := restore.Options{Merge: true, Evict: f.config.Evict, Incidental: true}
	if f.sparing != nil {
		keep, err := f.keepIfWritten(p)
		if err != nil || f.sparing.spared[p] {
			return err
		}
		o.KeepAfter = keep
	}
	file, err := f.newTempFile()
	if err != nil {
		return err
	}
	defer file.discard()
	w := rdb.NewWriter(file, rdb.Redis74, 0)
	if err := cmp.Or(w.Write(e), w.Close()); err != nil {
		return err
	}
	size, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	if err := f.startPlan(context.Background(), io.NewSectionReader(file, 0, size), o); err != nil {
		return err
	}
	status, err := f.proceed(context.Background(), 1)
	if err == nil && f.sparing != nil {
		f.noteLargeKey(p, &status)
	}
	return err
}
