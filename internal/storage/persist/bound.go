// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

// A log that has lost its end looks like a log whose last write was torn. To tell them apart, the
// writer records in a separate file how much of the log it has synced.
//
// That file is written after the log has been synced, and is never synced itself. After a power
// failure it may therefore be outdated, torn or missing, but it is never ahead of the log.

const (
	// boundName sorts before the logs, so that a tool that copies a running node's files in the
	// order of their names gets a bound that its copy of the log reaches.
	boundName = "0.synced"
	boundSize = 28
	// boundPause is the least time between two writes of the bound.
	boundPause = 10 * time.Millisecond
	// boundReopen is how long the file stays open at most. Opening it again replaces a deleted file.
	boundReopen = 200 * time.Millisecond
)

// A syncedBound is a lower bound of the durable part of the log. It identifies logs by their salts,
// because a log's number is used again after the files have been moved away.
type syncedBound struct {
	salt         uint32 // of the newest log
	previousSalt uint32 // of the log that the newest log continues, or 0
	// size covers all records. It may exclude empty blocks at the end, whose loss is harmless.
	size int64
	time int64 // no block before the bound has a later time, in ms since 1970
}

func (b syncedBound) encode() []byte {
	out := binary.BigEndian.AppendUint32(make([]byte, 0, boundSize), b.salt)
	out = binary.BigEndian.AppendUint32(out, b.previousSalt)
	out = binary.BigEndian.AppendUint64(out, uint64(b.size))
	out = binary.BigEndian.AppendUint64(out, uint64(b.time))
	return binary.BigEndian.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

func (s *Store) boundPath() string { return filepath.Join(s.c.Dir, boundName) }

// readBound returns false if the bound's file is missing, unreadable or torn.
func (s *Store) readBound() (b syncedBound, ok bool) {
	f, err := s.c.FS.OpenFile(s.boundPath(), os.O_RDONLY)
	if err != nil {
		return b, false
	}
	defer f.Close()
	var in [boundSize]byte
	if _, err := f.ReadAt(in[:], 0); err != nil {
		return b, false
	}
	b.salt, b.previousSalt = binary.BigEndian.Uint32(in[:]), binary.BigEndian.Uint32(in[4:])
	b.size, b.time = int64(binary.BigEndian.Uint64(in[8:])), int64(binary.BigEndian.Uint64(in[16:]))
	return b, crc32.Checksum(in[:24], castagnoli) == binary.BigEndian.Uint32(in[24:])
}

// checkBound returns an error if the loaded logs end before the stored bound.
func (l *loader) checkBound() error {
	b, ok := l.readBound()
	switch {
	case !ok, l.log == nil:
	// A release that does not update the bound has continued the log, perhaps from a restored copy.
	case l.log.size > fileHeaderSize && l.End.UnixMilli() > b.time:
	case l.log.salt == b.salt && l.log.size < b.size:
		return fmt.Errorf("it ends at byte %d, although %d bytes were synced", l.log.size, b.size)
	case l.log.salt == b.previousSalt:
		return fmt.Errorf("the next log is missing, although %d bytes of it were synced", b.size)
	}
	return nil
}

// advanceBound is called when a block has been synced.
func (w *writer) advanceBound(b *pendingBlock) {
	w.bound.time = max(w.bound.time, b.head.time)
	if b.records.bytes > 0 {
		w.bound.size = w.log.size
	}
	w.publishBound()
}

// publishBound passes the current log's bound to saveBounds. A restart would ignore an orphaned
// log, so the stored bound then has to keep describing the earlier files.
func (w *writer) publishBound() {
	if w.orphaned {
		return
	}
	w.mu.Lock()
	w.latestBound = w.bound
	w.mu.Unlock()
	sleep.Wake(w.boundChanged)
}

// saveBounds stores the latest bound whenever it has changed, until stop is closed. It has its own
// goroutine, so that no write waits for the bound's file.
func (s *Store) saveBounds(stop <-chan struct{}) {
	saver := boundSaver{store: s}
	defer saver.close()
	defer saver.save()
	for {
		select {
		case <-s.boundChanged:
			saver.save()
		case <-stop:
			return
		}
		select {
		case <-time.After(boundPause):
		case <-stop:
			return
		}
		if len(s.boundChanged) == 0 || time.Since(saver.openedAt) >= boundReopen {
			saver.close()
		}
	}
}

// A boundSaver writes the bound's file. Opening and closing the file takes eight times as many system calls
// as the write, so the file stays open while the bound keeps changing.
type boundSaver struct {
	store    *Store
	file     vfs.File // nil while it is closed
	openedAt time.Time
}

// save overwrites the stored bound. It ignores errors, because an earlier bound is still
// valid, and the next sync of the log leads to another attempt.
func (v *boundSaver) save() {
	s := v.store
	s.mu.Lock()
	b := s.latestBound
	s.mu.Unlock()
	if b.size == 0 {
		return
	}
	if v.file == nil {
		f, err := s.c.FS.OpenFile(s.boundPath(), os.O_RDWR|os.O_CREATE)
		if err != nil {
			return
		}
		v.file, v.openedAt = f, time.Now()
	}
	if _, err := v.file.WriteAt(b.encode(), 0); err != nil {
		v.close()
	}
}

func (v *boundSaver) close() {
	if v.file != nil {
		v.file.Close()
		v.file = nil
	}
}
