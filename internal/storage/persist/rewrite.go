// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"fmt"
	"path/filepath"
	"time"
)

// A suspectLog lists the blocks of a log that a start may have read from the page cache although the disk lacks them.
//
// When a sync fails, Linux marks the pages as clean. They stay readable, but no later sync stores them. A process
// syncs each block before it writes the next, so only the last block of a process can be affected, or the file's header.
// The last block of every process is listed, not only that of the latest, because earlier releases appended behind
// such a block without writing it again.
type suspectLog struct {
	path    string
	offsets []int64
}

// noteBlock records the block at an offset as the last one so far of the process that wrote it.
func (s *suspectLog) noteBlock(offset int64, sameProcess bool) {
	if sameProcess && len(s.offsets) > 0 {
		s.offsets = s.offsets[:len(s.offsets)-1]
	}
	s.offsets = append(s.offsets, offset)
}

// rewriteSuspects makes the logs durable before anything is appended to them. If that fails, the node still starts,
// because it has the data in memory. It then continues as after an overflow of the queue: with a new log, which counts
// once its snapshot is complete.
func (l *loader) rewriteSuspects() {
	var err error
	for _, suspect := range l.suspects {
		err = l.rewrite(suspect)
		if err != nil {
			break
		}
	}
	if err == nil {
		return
	}
	l.older += l.log.size
	l.orphanLog()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure = err
}

// rewrite writes the header and the suspect blocks of a log again, with the same bytes, and syncs them. Their checksums
// are verified once more, since the kernel may have evicted the clean pages while the rest was loaded.
func (l *loader) rewrite(suspect suspectLog) error {
	f, damage, err := l.openFile(suspect.path)
	if err != nil {
		return err
	}
	defer f.Close()
	if damage != nil {
		return fmt.Errorf("%s: %w", filepath.Base(f.path), damage)
	}
	if err := f.writeHeader(); err != nil {
		return err
	}
	for _, offset := range suspect.offsets {
		l.buf, err = f.readBlock(offset, l.buf)
		if err != nil {
			return fmt.Errorf("%s: at byte %d: %w", filepath.Base(f.path), offset, err)
		}
		upToBlock := *f
		upToBlock.size = offset
		if _, err := upToBlock.writeBlock(nil, [][]byte{l.buf}); err != nil {
			return err
		}
	}
	return f.Sync()
}

// orphanLog leaves the loaded files as they are. Nothing is appended to them, and the next snapshot replaces them.
func (l *loader) orphanLog() {
	l.Abandon()
	l.log, l.pending, l.orphaned = nil, nil, true
	l.noteUnsynced(time.Now())
}
