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

	"lateral/cache"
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

// errLocked is about a file that another process has locked.
var errLocked = errors.New("another process has the file open: each service needs its own DiskPath or name")

// lockTimeout is how long to wait for another process to release the file.
const lockTimeout = 200 * time.Millisecond

// boltStore is an open file. Only the goroutine of Disk.Run changes it; any may read.
type boltStore struct {
	db   *bbolt.DB
	file *os.File // that of db
	path string

	unsynced bool
	runID    string // the name of the last run that had it open

	storeStats
}

// storeStats are the sums over the records of a file.
type storeStats struct {
	total     totals // of e and f
	live      int    // elements in e other than tombstones
	liveBytes int64  // of their keys and records
	dead      int
	tags      int // live elements with tags

	// forgot is the time (Stamp.Time) of the newest removal whose tombstone is not kept any
	// more.
	forgot uint64
	// latest is the time of the newest stamp when the file was opened.
	latest uint64
	// There is no element, and no tombstone, before these places in the order by age.
	oldestLive, oldestDead string
	// Before this place the last search has found only protected elements.
	oldestUnprotected string
}

// maxOrderKey is after every place in the order by age.
const maxOrderKey = "\xff"

func noContents() storeStats { return storeStats{oldestLive: maxOrderKey, oldestDead: maxOrderKey} }

func (c *storeStats) oldestOf(live bool) *string {
	if live {
		return &c.oldestLive
	}
	return &c.oldestDead
}

// storeIndex is the result of reading a whole file.
type storeIndex struct {
	known  map[uint64]struct{} // hashes of the keys in e
	floors floors
}

// openStore opens or creates a file, and reads all of it. An error that wraps ErrHarmed is
// about its contents, every other about access to it.
func openStore(path string, unsynced bool) (*boltStore, *storeIndex, error) {
	s := &boltStore{path: path, unsynced: unsynced, storeStats: noContents()}
	var o *storeIndex
	i, missing := os.Stat(path)
	if missing == nil && i.Size() == 0 {
		return nil, nil, fmt.Errorf("%w: %s is empty", ErrHarmed, path)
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
	if s.db == nil || errors.Is(err, ErrHarmed) {
		s.abandon()
	} else { // the lock lasts as long as the memory mapping: no further attempt could succeed
		s.close()
	}
	if errors.Is(missing, fs.ErrNotExist) && !isCorrupt(err) && !errors.Is(err, errLocked) {
		os.Remove(path) // the sync of its first pages may have failed, and the next attempt must not build on them
	}
	if isCorrupt(err) && !errors.Is(err, ErrHarmed) {
		err = fmt.Errorf("%w: %w", ErrHarmed, err)
	}
	return nil, nil, err
}

// discardUnusedEnd turns the part of the file that bbolt has not allocated yet into a hole. A
// transaction whose sync has failed may have left pages of it in the page cache, and some kernels
// do not store such pages even if they are written again (see package vfs). Truncation also drops
// pages that are mapped. Where a mapped file cannot be truncated, nothing happens.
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

// clear empties the store. Removals up to forgot, and those that it had, then count as
// forgotten.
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

// setRunID records which run has the file open, as the state does.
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

// isCorrupt reports whether an error is about the contents of a file, that is, not about access
// to it. "File too large" and a negative offset are caused by a corrupt list of free pages.
func isCorrupt(err error) bool {
	errno := syscall.Errno(0)
	switch {
	case errors.Is(err, ErrHarmed), errors.Is(err, syscall.EFBIG):
		return true
	case errors.Is(err, errLocked), errors.Is(err, berrors.ErrTimeout), errors.Is(err, fs.ErrClosed):
		return false
	}
	return !errors.As(err, &errno)
}

// guard converts a panic, or a fault of a mapped file, into an error: bbolt does not check
// what it reads.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrHarmed, p)
		}
	}()
	return f()
}

// view reads in a transaction, under guard.
func (s *boltStore) view(f func(*bbolt.Tx) error) error {
	return guard(func() error { return s.db.View(f) })
}

// update writes in a transaction, under guard.
func (s *boltStore) update(f func(*bbolt.Tx) error) error {
	return guard(func() error { return s.db.Update(f) })
}

func (s *boltStore) close() { guard(s.db.Close) }

// abandon closes a file after bbolt may have panicked: its locks may be held for ever. The
// memory mapping stays, so that no reader faults.
func (s *boltStore) abandon() {
	if s.file != nil {
		s.file.Close()
	}
}

// probeInterval: every probed-th record is also looked up by its key when all are read. The branch
// pages that lead to records have no checksum; if one is corrupt, all records of a page, some
// 20 of 100 bytes, cannot be found.
const probeInterval = 8

// readAll compares every record with its checksum, and the sums over all records with the
// stored ones.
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
				return fmt.Errorf("%w: %.64q cannot be looked up", ErrHarmed, k)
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
		said := tx.Bucket(bucketMeta).Get(metaSum)
		if said == nil && s.total == (totals{}) {
			return nil
		}
		if !bytes.Equal(said, s.total.encode()) || ordered != s.live+s.dead {
			return fmt.Errorf("%w: the sum of all %d records is wrong", ErrHarmed, s.total.count)
		}
		return nil
	})
	return o, err
}

// count adds a record to the sums, or removes it if by is -1.
func (s *boltStore) count(e *cache.Element, by, bytes int) {
	live := e.State == cache.Live
	if oldest, at := s.oldestOf(live), string(orderKey(e)); by > 0 && at < *oldest {
		*oldest = at
	}
	if !live {
		s.dead += by
		return
	}
	s.live += by
	s.liveBytes += int64(by * bytes)
	if e.Attr != nil && e.Attr.Tags != "" {
		s.tags += by
	}
}

// record returns a copy of the record of a key, nil if there is none.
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

// partBytes limits the bytes of records that are read at once, apart from the last one: they
// are in memory then, and may be of any size.
const partBytes = 4 << 20

// each passes up to n records, of about partBytes, of elements whose keys begin with a prefix
// and come after a given one, and returns the last key, "" if there are no more. The bytes are
// valid during the call only.
func (s *boltStore) each(prefix, after string, n int, visit func(e *cache.Element, record []byte, sum uint64) error) (last string, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		c, left := tx.Bucket(bucketElements).Cursor(), partBytes
		k, v := c.Seek([]byte(max(prefix, after)))
		if after != "" && string(k) == after {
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

// newest passes the n newest elements and, if there are fewer, the newest tombstones; the
// oldest of all first. missed is the time of the newest tombstone that was omitted, 0 if there
// is none.
func (s *boltStore) newest(n int, visit func(e *cache.Element)) (missed uint64, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		c, els := tx.Bucket(bucketOrder).Cursor(), tx.Bucket(bucketElements)
		isLive := func(key []byte) bool {
			record := els.Get(key)
			return len(record) > sumBytes && changelog.OpOf(record[sumBytes:]) == cache.Put
		}
		// from is the first element, and the first tombstone, to be passed.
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
