// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"lateral/internal/storage/vfs"
)

// Open loads the state in dir, creating the directory if necessary, and truncates a torn tail. The
// returned State is nil if there are no files. Open passes each piece of the snapshot to add, which
// must not retain it.
//
// Damaged files are reported in State.Damage, not as an error. Every later Open reports the damage
// again, until an update has replaced the state.
func Open(fsys vfs.FS, dir string, add func(piece []byte) error) (*Log, *State, error) {
	l := &Log{directory: directory{fs: fsys, dir: dir, sizes: map[fileName]int64{}}}
	if err := fsys.MkdirAll(dir); err != nil {
		return nil, nil, err
	}
	names, err := l.currentFiles()
	if err != nil || len(names) == 0 {
		return l, nil, err
	}
	s := &State{}
	err = l.load(s, names, add)
	if i := slices.IndexFunc(names, func(n fileName) bool { return n.suffix == suffixDamaged }); err == nil && i >= 0 {
		err = &damageError{l.path(names[i]), "it was quarantined earlier"}
	}
	if err == nil {
		l.removeBefore(names[0].number, false)
		// Sync the directory, because a killed process may have left renames that are not durable.
		return l, s, fsys.SyncDir(dir)
	}
	l.Close()
	if _, found := errors.AsType[*damageError](err); !found {
		return nil, nil, err
	}
	// The files are damaged. Keep them under another name, and return what could be read.
	l.tail = nil
	clear(l.sizes)
	s.Damage = fmt.Errorf("%w; the files in %s are kept with the suffix %s", err, dir, suffixDamaged)
	_, err = l.addSuffix(suffixDamaged)
	return l, s, err
}

// currentFiles returns the newest snapshot and the files after it. It deletes unfinished files.
func (l *Log) currentFiles() ([]fileName, error) {
	names, err := l.list()
	if err != nil || len(names) == 0 {
		return nil, err
	}
	l.highest = names[len(names)-1].number
	var current []fileName
	for _, n := range names {
		// A crash may have interrupted Log.replace after it renamed the new log, but before it
		// renamed the snapshot. Finish that rename.
		if n.suffix == suffixUnfinished && n.kind == kindSnapshot && l.isReplacementLog(n.number) {
			n = n.with("")
			if err := l.publish(n); err != nil {
				return nil, err
			}
		}
		switch {
		case n.suffix == suffixUnfinished:
			l.fs.Remove(l.path(n))
		case n.suffix == suffixSetAside:
			current = nil // any damaged files before this file have been replaced
		case n.kind == kindSnapshot:
			current = slices.DeleteFunc(current, func(o fileName) bool { return o.number < n.number })
			current = slices.Insert(current, 0, n)
		default:
			current = append(current, n)
		}
	}
	return current, nil
}

// isReplacementLog reports whether the log with the given number exists and replaces the earlier
// files, rather than continuing them.
func (l *Log) isReplacementLog(number uint64) bool {
	continues, err := l.continuedRecords(fileName{number, kindLog, ""})
	return err == nil && continues == 0
}

// continuedRecords reads from the header of the given log file how many records of the previous log
// are valid.
func (l *Log) continuedRecords(next fileName) (uint64, error) {
	r, err := l.read(next, os.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer r.file.Close()
	_, header, err := r.header(logMagic, next.number)
	if err != nil {
		return 0, err
	}
	return header.Uvarint64(), nil
}

func (d *directory) read(n fileName, flag int) (*recordReader, error) {
	file, err := d.fs.OpenFile(d.path(n), flag)
	if err != nil {
		return nil, err
	}
	r, err := newRecordReader(d.path(n), file)
	if err != nil {
		file.Close()
	}
	return r, err
}

// load reads a snapshot and its logs.
func (l *Log) load(s *State, names []fileName, add func([]byte) error) (err error) {
	snapshot, logs := names[0], names[1:]
	if snapshot.kind != kindSnapshot {
		return &damageError{l.path(snapshot), "its snapshot is missing"}
	}
	s.Position, err = l.readSnapshot(snapshot, add)
	if err != nil {
		return err
	}
	for i := range max(len(logs), 1) {
		due := fileName{snapshot.number + uint64(i), kindLog, ""}
		if i == len(logs) || logs[i].with("") != due {
			return &damageError{l.path(due), "it is missing"}
		}
		if err := l.readLog(s, logs[i], logs[i+1:]); err != nil {
			return err
		}
	}
	if s.LastIndex() < max(s.Commit, s.Snapshot.GetIndex()) {
		return &damageError{l.path(logs[len(logs)-1]), "it ends before a committed entry"}
	}
	return nil
}

// readLog replays the log n into s. later lists the logs that follow it. If there are none, n
// becomes the tail.
func (l *Log) readLog(s *State, n fileName, later []fileName) error {
	r, err := l.read(n, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer r.file.Close()
	record, header, err := r.header(logMagic, n.number)
	if err != nil {
		return err
	}
	t := &tailLog{recordWriter: newRecordWriter(nil), number: n.number}
	t.skip(record)
	header.Uvarint64()
	copy(t.salt[:], header.Rest)

	// The header of the next log says how many records of this log are valid. If counts stays 0,
	// all records are read.
	var counts uint64
	var unreadable error
	if len(later) > 0 {
		counts, unreadable = l.continuedRecords(later[0])
	}
	// Replay records up to the first that is incomplete, or that has the wrong salt or sequence
	// number.
	for counts == 0 || t.records < counts {
		record, ok := r.next()
		updates, due := bytes.CutPrefix(record, appendNumbers(t.salt[:], t.records+1))
		if !ok || !due {
			break
		}
		if !s.replay(updates) {
			return r.damaged("record %d is malformed", t.records+1)
		}
		t.skip(record)
		t.records++
	}
	l.setSize(n, t.offset)
	switch {
	case unreadable != nil:
		return unreadable
	case r.failure != nil, t.records < max(counts, 1):
		return r.damaged("record %d is missing, or fails its checksum", t.records+1)
	case len(later) == 0:
		return l.resumeTail(t, n, r)
	case counts == 0:
		return &damageError{l.path(later[0]), "its snapshot is missing"}
	}
	return nil
}

// resumeTail prepares the last log for appending, and truncates a torn tail. It fails if the log is
// damaged.
func (l *Log) resumeTail(t *tailLog, n fileName, r *recordReader) error {
	rest := make([]byte, max(r.size-t.offset, 0))
	if read, err := r.file.ReadAt(rest, t.offset); read < len(rest) {
		return err
	}
	// A later record after the bad record shows that the bad record is not a torn write.
	if t.hasLaterRecord(rest) {
		return r.damaged("record %d, at byte %d, fails its checksum", t.records+1, t.offset)
	}
	if n.suffix == suffixDamaged {
		return nil
	}
	if err := l.reopen(t, n); err != nil {
		return err
	}
	l.tail = t
	// The last record may exist only in the page cache: the process may have been killed before the
	// sync, or the sync may have failed. After a failed sync the kernel treats the pages as clean,
	// so they must be written again.
	if err := t.rewriteSkipped(); err != nil {
		return err
	}
	if err := t.file.Truncate(t.offset); err != nil {
		return err
	}
	return t.file.Sync()
}

func (l *Log) reopen(t *tailLog, n fileName) error {
	file, err := l.fs.OpenFile(l.path(n), os.O_RDWR)
	if err == nil {
		t.file, t.size = file, t.offset
	}
	return err
}

// hasLaterRecord reports whether rest contains the start of a record whose sequence number is
// higher than the next expected number.
func (t *tailLog) hasLaterRecord(rest []byte) bool {
	for {
		_, after, found := bytes.Cut(rest, t.salt[:])
		if !found {
			return false
		}
		if number, _ := binary.Uvarint(after); number > t.records+1 {
			return true
		}
		rest = after
	}
}
