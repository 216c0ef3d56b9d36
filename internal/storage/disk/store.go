// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
)

var (
	bucketElements = []byte("e")
	bucketFloors   = []byte("f")
	bucketOrder    = []byte("o")
	bucketMeta     = []byte("m")
	metaSum        = []byte("sum")
	metaForgot     = []byte("forgot")
	metaLife       = []byte("life")
)

// errLocked reports that another process has locked the file.
var errLocked = errors.New("another process has the file open: each service needs its own DiskPath or name")

// lockTimeout is how long to wait for another process to release the file.
const lockTimeout = 200 * time.Millisecond

// A boltStore is an open elements.db. Only the goroutine of Disk.Run modifies it, but any goroutine
// may read it.
type boltStore struct {
	db   *bbolt.DB
	file *os.File // the file underlying db
	path string

	unsynced bool
	runID    string // ID of the last run that had the file open

	storeStats
}

// storeStats holds counts and positions that are derived from the records of a file.
type storeStats struct {
	total     totals // covers bucketElements and bucketFloors
	live      int    // number of elements, not counting tombstones
	liveBytes int64  // size of the elements' keys and records
	// dead is the number of tombstones.
	dead int
	tags int // number of elements that have tags

	// forgot is the Stamp.Time of the newest removal whose tombstone is no longer stored.
	forgot uint64
	// latest is the time of the newest stamp when the file was opened.
	latest uint64
	// oldestLive and oldestDead are keys of bucketOrder, at or before the oldest element and the
	// oldest tombstone. Eviction starts its search from them.
	oldestLive, oldestDead string
}

// maxOrderKey sorts after every key in bucketOrder.
const maxOrderKey = "\xff"

func noContents() storeStats { return storeStats{oldestLive: maxOrderKey, oldestDead: maxOrderKey} }

func (c *storeStats) oldestOf(live bool) *string {
	if live {
		return &c.oldestLive
	}
	return &c.oldestDead
}

// A storeIndex is the in-memory index that is built by reading a whole file.
type storeIndex struct {
	known  map[uint64]struct{} // hashes of the keys in bucketElements
	floors floors
}

// openStore opens or creates a file, and reads and verifies all of it. An error wraps ErrCorrupt if
// the contents are corrupt. Other errors mean that the file could not be accessed.
func openStore(path string, unsynced bool) (*boltStore, *storeIndex, error) {
	s := &boltStore{path: path, unsynced: unsynced, storeStats: noContents()}
	var o *storeIndex
	i, missing := os.Stat(path)
	if missing == nil && i.Size() == 0 {
		return nil, nil, fmt.Errorf("%w: %s is empty", ErrCorrupt, path)
	}
	err := guard(func() (err error) {
		s.db, err = bbolt.Open(path, 0o600, s.options())
		if errors.Is(err, berrors.ErrTimeout) {
			err = errLocked
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		s.discardUnusedEnd()
		if err = s.db.Update(buckets); err == nil {
			o, err = s.readAll()
		}
		return err
	})
	if err == nil {
		return s, o, nil
	}
	if s.db == nil || errors.Is(err, ErrCorrupt) {
		s.abandon()
	} else {
		// Close the store properly. The file lock lasts as long as the memory mapping, and would
		// block every further attempt.
		s.close()
	}
	if errors.Is(missing, fs.ErrNotExist) && !isCorrupt(err) && !errors.Is(err, errLocked) {
		// Remove the newly created file. The sync of its first pages may have failed, and the next
		// attempt must not build on them.
		os.Remove(path)
	}
	if isCorrupt(err) && !errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return nil, nil, err
}

// discardUnusedEnd turns the part of the file that bbolt has not allocated yet into a hole. A
// transaction whose sync failed may have left pages of that part in the page cache, and some
// kernels never persist such pages even if they are written again (see package vfs). Truncation
// drops the pages even if they are mapped. On systems that cannot truncate a mapped file, the
// function has no effect.
func (s *boltStore) discardUnusedEnd() {
	s.view(func(tx *bbolt.Tx) error {
		info, err := s.file.Stat()
		if err != nil || info.Size() <= tx.Size() {
			return err
		}
		if err := s.file.Truncate(tx.Size()); err != nil {
			return err
		}
		return s.file.Truncate(info.Size())
	})
}

func (s *boltStore) options() *bbolt.Options {
	return &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType, NoSync: s.unsynced, NoGrowSync: s.unsynced,
		OpenFile: func(name string, flag int, mode os.FileMode) (f *os.File, err error) {
			f, err = os.OpenFile(name, flag, mode)
			s.file = f // bbolt.Open may panic, and the file has to be closed then
			return f, err
		}}
}

// clear empties the store. It then advances s.forgot, the time up to which tombstones may be
// missing, to the given stamp time or to that of the newest deleted record, whichever is later.
func (s *boltStore) clear(forgot uint64) (*storeIndex, error) {
	forgot = max(forgot, s.forgot)
	err := s.update(func(tx *bbolt.Tx) error {
		if at, _ := tx.Bucket(bucketOrder).Cursor().Last(); len(at) > 8 {
			forgot = max(forgot, binary.BigEndian.Uint64(at))
		}
		for _, b := range [][]byte{bucketElements, bucketFloors, bucketOrder, bucketMeta} {
			if err := tx.DeleteBucket(b); err != nil {
				return err
			}
		}
		if err := buckets(tx); err != nil {
			return err
		}
		meta := tx.Bucket(bucketMeta)
		return errors.Join(meta.Put(metaForgot, binary.BigEndian.AppendUint64(nil, forgot)), meta.Put(metaLife, []byte(s.runID)))
	})
	if err == nil {
		s.storeStats = noContents()
		s.forgot = forgot
	}
	return &storeIndex{known: map[uint64]struct{}{}, floors: floors{}}, err
}

// setRunID records in the file which run has it open. The same ID is in state.json.
func (s *boltStore) setRunID(life string) error {
	err := s.update(func(tx *bbolt.Tx) error { return tx.Bucket(bucketMeta).Put(metaLife, []byte(life)) })
	if err == nil {
		s.runID = life
	}
	return err
}

func buckets(tx *bbolt.Tx) error {
	for _, b := range [][]byte{bucketElements, bucketFloors, bucketOrder, bucketMeta} {
		if _, err := tx.CreateBucketIfNotExists(b); err != nil {
			return err
		}
	}
	return nil
}

// isCorrupt reports whether err is caused by the contents of a file, rather than by a failure to
// access it. "File too large" and negative offsets count as corruption, because a corrupt free list
// causes them.
func isCorrupt(err error) bool {
	errno := syscall.Errno(0)
	switch {
	case errors.Is(err, ErrCorrupt), errors.Is(err, syscall.EFBIG):
		return true
	case errors.Is(err, errLocked), errors.Is(err, berrors.ErrTimeout), errors.Is(err, fs.ErrClosed):
		return false
	}
	return !errors.As(err, &errno)
}

// guard calls f, and converts a panic or a fault in the mapped file into an error. bbolt does not
// validate what it reads.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, p)
		}
	}()
	return f()
}

// view runs f in a read transaction, and converts panics to errors.
func (s *boltStore) view(f func(*bbolt.Tx) error) error {
	return guard(func() error { return s.db.View(f) })
}

// update runs f in a write transaction, and converts panics to errors.
func (s *boltStore) update(f func(*bbolt.Tx) error) error {
	return guard(func() error { return s.db.Update(f) })
}

func (s *boltStore) close() { guard(s.db.Close) }

// abandon closes the file without calling bbolt, which may have panicked and left its locks held.
// The memory mapping stays, so that concurrent readers do not fault.
func (s *boltStore) abandon() {
	if s.file != nil {
		s.file.Close()
	}
}

// probeInterval makes readAll look up every eighth record by its key as well. The branch pages that
// lead to the records have no checksum. A corrupt branch page makes at least a whole leaf
// unreachable, which is about 20 records of 100 bytes.
const probeInterval = 8

// readAll verifies the checksum of every record, and compares the totals with the stored totals. It
// also computes the store's statistics and index.
func (s *boltStore) readAll() (*storeIndex, error) {
	o := &storeIndex{known: map[uint64]struct{}{}, floors: floors{}}
	var attr *cache.Attributes
	err := s.db.View(func(tx *bbolt.Tx) error {
		visit := func(k, v []byte) error {
			e, sum, err := decode(string(k), v, attr)
			if err != nil {
				return err
			}
			s.total.add(len(v), len(k), sum)
			s.latest = max(s.latest, e.Stamp.Time, e.LifeTime())
			if e.State == cache.Floor {
				op, name, _ := cache.SplitFloor(e.Key)
				o.floors.raise(floor{op, name}, e.Stamp)
				return nil
			}
			attr = e.Attr
			s.count(&e, 1, len(k)+len(v))
			o.known[xxh3.Hash(k)] = struct{}{}
			return nil
		}
		elements, n := tx.Bucket(bucketElements), 0
		if err := elements.ForEach(func(k, v []byte) error {
			if n++; n%probeInterval == 0 && !bytes.Equal(elements.Get(k), v) {
				return fmt.Errorf("%w: %.64q cannot be looked up", ErrCorrupt, k)
			}
			return visit(k, v)
		}); err != nil {
			return err
		}
		if err := tx.Bucket(bucketFloors).ForEach(visit); err != nil {
			return err
		}
		ordered := 0
		if err := tx.Bucket(bucketOrder).ForEach(func(_, _ []byte) error { ordered++; return nil }); err != nil {
			return err
		}
		if b := tx.Bucket(bucketMeta).Get(metaForgot); len(b) == 8 {
			s.forgot = binary.BigEndian.Uint64(b)
		}
		s.runID = string(tx.Bucket(bucketMeta).Get(metaLife))
		// Matching totals show that no record is missing, duplicated or outdated. A new file has no
		// stored totals yet.
		said := tx.Bucket(bucketMeta).Get(metaSum)
		if said == nil && s.total == (totals{}) {
			return nil
		}
		if !bytes.Equal(said, s.total.encode()) || ordered != s.live+s.dead {
			return fmt.Errorf("%w: the sum of all %d records is wrong", ErrCorrupt, s.total.count)
		}
		return nil
	})
	return o, err
}

// count updates the statistics for a record of the given size. sign is 1 for an added record, and
// -1 for a deleted record.
func (s *boltStore) count(e *cache.Element, sign, bytes int) {
	live := e.State == cache.Live
	if oldest, at := s.oldestOf(live), string(orderKey(e)); sign > 0 && at < *oldest {
		*oldest = at
	}
	if !live {
		s.dead += sign
		return
	}
	s.live += sign
	s.liveBytes += int64(sign * bytes)
	if e.Attr != nil && e.Attr.Tags != "" {
		s.tags += sign
	}
}

// record returns the decoded element for key and a copy of its record. record is nil if the key is
// not stored.
func (s *boltStore) record(key string) (e cache.Element, record []byte, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		if record = bytes.Clone(tx.Bucket(bucketElements).Get([]byte(key))); record == nil {
			return nil
		}
		e, _, err = decode(key, record, nil)
		return err
	})
	return e, record, err
}

// size returns the size of the file.
func (s *boltStore) size() int64 {
	i, err := os.Stat(s.path)
	if err != nil {
		return 0
	}
	return i.Size()
}

// partBytes limits how many bytes of records one call of boltStore.each reads, since callers hold
// them in memory. The last record may exceed the limit.
const partBytes = 4 << 20

// each calls visit for the records whose keys begin with prefix and sort after lastKey. It stops
// after n records or about partBytes, and returns the last key visited, or "" if there are no more.
// The record bytes belong to the read transaction, and are valid only during the call.
func (s *boltStore) each(prefix, lastKey string, n int, visit func(e *cache.Element, record []byte, sum uint64) error) (last string, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		c, left := tx.Bucket(bucketElements).Cursor(), partBytes
		k, v := c.Seek([]byte(max(prefix, lastKey)))
		if lastKey != "" && string(k) == lastKey {
			k, v = c.Next()
		}
		for ; k != nil && n > 0 && left > 0; k, v = c.Next() {
			if !bytes.HasPrefix(k, []byte(prefix)) {
				k = nil
				break
			}
			left -= len(v)
			e, sum, err := decode(string(k), v, nil)
			if err == nil {
				err = visit(&e, v, sum)
			}
			if err != nil {
				return err
			}
			last = e.Key
			n--
		}
		if k == nil {
			last = ""
		}
		return nil
	})
	return last, err
}

// newest calls visit for the n newest elements, oldest first. If there are fewer than n elements,
// the newest tombstones make up the difference. missed is the time of the newest omitted tombstone,
// or 0 if none was omitted.
func (s *boltStore) newest(n int, visit func(e *cache.Element)) (missed uint64, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		c, els := tx.Bucket(bucketOrder).Cursor(), tx.Bucket(bucketElements)
		isLive := func(key []byte) bool {
			record := els.Get(key)
			return len(record) > sumBytes && changelog.OpOf(record[sumBytes:]) == cache.Put
		}
		// Walk backwards to find the oldest element and the oldest tombstone to visit. Both maps
		// use true for elements and false for tombstones.
		from := map[bool][]byte{}
		left := map[bool]int{true: min(n, s.live)}
		left[false] = min(n-left[true], s.dead)
		short := left[false] < s.dead
		if left[true] < s.live || short {
			for _, live := range []bool{true, false} {
				if left[live] == 0 {
					from[live] = []byte(maxOrderKey)
				}
			}
			for at, key := c.Last(); at != nil && (left[true] > 0 || left[false] > 0 || short && missed == 0); at, key = c.Prev() {
				live := isLive(key)
				if left[live] > 0 {
					left[live]--
					from[live] = at
				} else if !live && missed == 0 {
					missed = binary.BigEndian.Uint64(at)
				}
			}
		}
		// Then walk forwards from the older of the two positions.
		for at, key := c.Seek(slices.MinFunc([][]byte{from[true], from[false]}, bytes.Compare)); at != nil; at, key = c.Next() {
			if bytes.Compare(at, from[isLive(key)]) < 0 {
				continue
			}
			e, _, err := decode(string(key), els.Get(key), nil)
			if err != nil {
				return err
			}
			visit(&e)
		}
		return nil
	})
	return missed, err
}
