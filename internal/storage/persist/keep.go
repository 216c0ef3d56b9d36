// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"lateral/cache"
	"lateral/internal/storage/vfs"
)

// A Keeper links the files that lead up to certain records, before a snapshot replaces them. The goroutine that
// writes the log calls it around each block.
type Keeper interface {
	// Collect precedes a block. It returns false while such a change has begun and its record is still to come.
	Collect() (settled bool)
	// Keep follows it. If synced, the log is past all that was appended before Collect.
	Keep(synced bool, files func() (Chain, error))
}

// A Chain is the files that a start would read now, in that order.
type Chain struct {
	Files  []Part
	Behind bool // records were dropped, so the files end at an earlier moment
}

// A Part is a snapshot or a log, up to a size.
type Part struct {
	Name string `json:"name"`
	Salt uint32 `json:"salt"` // tells files of one name apart
	Size int64  `json:"size"`
}

// writeAndKeep is write, and also reports whether the Keeper lets a complete snapshot replace the files.
func (w *writer) writeAndKeep(last bool) (all bool) {
	if w.c.Keeper == nil {
		return w.write(last)
	}
	settled := w.c.Keeper.Collect()
	all = w.write(last)
	w.c.Keeper.Keep(all, w.chain)
	return all && settled
}

func (w *writer) chain() (Chain, error) {
	c := Chain{Behind: w.orphaned}
	files, err := w.list()
	if err != nil {
		return c, err
	}
	var base uint64
	var chosen []numberedFile
	for _, f := range files {
		if f.suffix == snapshotSuffix {
			base, chosen = f.number, []numberedFile{f}
		}
	}
	for _, f := range files {
		if f.suffix == logSuffix && f.number >= base && f.number <= w.number {
			chosen = append(chosen, f)
		}
	}
	for _, entry := range chosen {
		f, damage, err := (&loader{writer: w}).openFile(entry.path)
		if err != nil {
			return c, err
		}
		f.Close()
		if damage != nil {
			return c, fmt.Errorf("%s: %w", entry.path, damage)
		}
		if f.follows == followsBreak && entry.number != base {
			break
		}
		c.Files = append(c.Files, Part{filepath.Base(entry.path), f.salt, f.size})
	}
	return c, nil
}

// InFullSync reports whether the records of ordered regions do not count at present.
func (s *Store) InFullSync() bool { return s.queue.stage() != noFullSync }

// IsDataFile reports whether a name is that of a snapshot, a log or a tail.
func IsDataFile(name string) bool { return dataFile.MatchString(name) }

var dataFile = regexp.MustCompile(`^(\d{8,}\.(log|snapshot)|[01]\.tail)$`)

// Replay applies the records of a Chain, as Load does, and changes no file. It ends at the first damage, and at
// the first error of a Target.
func Replay(files []Part, content func(Part) io.ReaderAt, open func(region string) Target) error {
	l := &loader{open: open, targets: map[string]Target{}}
	l.Notes = map[string]string{}
	for i, part := range files {
		suffix := filepath.Ext(part.Name)
		l.logNumber, _ = strconv.ParseUint(strings.TrimSuffix(part.Name, suffix), 10, 63)
		if suffix == snapshotSuffix {
			l.snapshotNumber = l.logNumber
		}
		f := &file{File: readOnly{from: content(part)}, path: part.Name, size: part.Size}
		mayBeTorn := suffix == logSuffix && i == len(files)-1
		if err := l.replayFile(f, mayBeTorn); err != nil {
			return fmt.Errorf("%s: %w", part.Name, err)
		}
	}
	return nil
}

func (l *loader) replayFile(f *file, mayBeTorn bool) error {
	err := f.readHeader()
	for offset := int64(fileHeaderSize); err == nil && offset < f.size; {
		at := offset
		offset, err = l.loadBlock(f, at)
		incomplete := errors.Is(err, errChecksum) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if incomplete && mayBeTorn && f.nextBlock(at) == f.size {
			return nil
		}
	}
	return err
}

// readOnly is a vfs.File of which only ReadAt may be called.
type readOnly struct {
	vfs.File
	from io.ReaderAt
}

func (r readOnly) ReadAt(b []byte, offset int64) (int, error) { return r.from.ReadAt(b, offset) }

// A TargetFunc is a Target that only takes records.
type TargetFunc func(kind byte, c *cache.Change) error

func (f TargetFunc) Restore(kind byte, c *cache.Change) error { return f(kind, c) }
func (f TargetFunc) Salvage(kind byte, c *cache.Change) error { return f(kind, c) }
func (TargetFunc) EndBlock(uint64)                            {}
