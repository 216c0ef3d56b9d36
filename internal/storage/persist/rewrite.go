// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/storage/vfs"
)

// A suspectLog lists the blocks of a log that Load may have read from the page cache, although they
// never reached the disk.
//
// When a sync fails, Linux marks the pages as clean. They stay readable, but no later sync stores them. A process
// syncs each block before it writes the next, so only the last block of a process can be affected, or the file's header.
// The list has the last block of every earlier process, because older releases appended after such a block without
// writing it again.
type suspectLog struct {
	path   string
	blocks []byteRange
}

type byteRange struct{ from, to int64 }

// noteBlock records a block as the last one so far of the process that wrote it.
func (s *suspectLog) noteBlock(block byteRange, sameProcess bool) {
	if sameProcess && len(s.blocks) > 0 {
		s.blocks = s.blocks[:len(s.blocks)-1]
	}
	s.blocks = append(s.blocks, block)
}

// rewriteSuspects makes the loaded logs durable before anything is appended to them.
func (l *loader) rewriteSuspects() error {
	for _, suspect := range l.suspects {
		if err := l.rewrite(suspect); err != nil {
			return err
		}
	}
	return nil
}

// continueInMemory lets the node start although a write has failed during Load. The data is in
// memory, and a new log and snapshot replace the old files once the disk works.
func (l *loader) continueInMemory() {
	if l.log != nil {
		l.otherBytes += l.log.size
	}
	l.orphanLog()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure = l.writeFailure
}

// rewrite writes the header and the suspect blocks of a log again, with the same bytes, and syncs them.
func (l *loader) rewrite(suspect suspectLog) error {
	opened, err := l.c.FS.OpenFile(suspect.path, os.O_RDWR)
	if err != nil {
		return err
	}
	defer opened.Close()
	if err := vfs.RewriteRange(opened, 0, fileHeaderSize); err != nil {
		return err
	}
	for _, block := range suspect.blocks {
		if err := vfs.RewriteRange(opened, block.from, block.to); err != nil {
			return err
		}
	}

	// Verify the checksums. If the kernel evicted the cached pages during the load, the rewrite has
	// copied whatever was on the disk instead of the data.
	f := &file{File: opened, path: suspect.path}
	if err := f.readHeader(); err != nil {
		return fmt.Errorf("%s: %w", filepath.Base(f.path), err)
	}
	for _, block := range suspect.blocks {
		f.size = block.to
		l.buf, err = f.readBlock(block.from, l.buf)
		if err != nil {
			return fmt.Errorf("%s: at byte %d: %w", filepath.Base(f.path), block.from, err)
		}
	}
	return f.Sync()
}

// orphanLog closes the loaded log, so that nothing is appended to it. The files stay as they are
// until the next snapshot replaces them.
func (l *loader) orphanLog() {
	l.Abandon()
	l.log, l.pending, l.orphaned = nil, nil, true
	l.noteUnsynced(time.Now())
}
