// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"crypto/rand"
	"errors"
	"slices"
	"sync/atomic"
)

// A Log writes the files of one member. Write and Close must not be called concurrently.
type Log struct {
	directory
	progress atomic.Uint64
	highest  uint64   // the highest file number in use
	tail     *tailLog // nil until a state has been loaded or written
	record   []byte   // reusable buffer for encoding a record
}

// A tailLog is the newest log file, to which records are appended.
type tailLog struct {
	*recordWriter // its file is nil once the log is closed
	number        uint64
	salt          [saltBytes]byte
	records       uint64 // number of durable records, not counting the header
}

const saltBytes = 8

// Progress returns a counter that increases while Write is making progress. It may be called from
// any goroutine.
func (l *Log) Progress() uint64 { return l.progress.Load() }

// Write makes a prefix of updates durable, and returns its length n. If the last of these updates
// has a Base without Replaces, Write also returns a Compaction, which the caller must run.
//
// After an error n is 0, and the call may be repeated. A Base with Replaces must then be
// substituted by a new Base, because its Source has been consumed.
func (l *Log) Write(updates []Update) (n int, c *Compaction, err error) {
	// A snapshot with Replaces makes all earlier updates irrelevant, so skip to the last such
	// snapshot.
	for i, u := range slices.Backward(updates) {
		if u.Base != nil && u.Base.Replaces {
			return writeResult(i+1, nil, l.replace(u))
		}
	}
	if l.tail == nil {
		return 0, nil, errors.New("an update has no base")
	}
	// A compaction starts a new log file, so its update is written alone.
	if base := updates[0].Base; base != nil {
		err = l.continueLog(updates[:1])
		return writeResult(1, &Compaction{&l.directory, l.tail.number, base}, err)
	}
	if i := slices.IndexFunc(updates, func(u Update) bool { return u.Base != nil }); i > 0 {
		updates = updates[:i]
	}
	// The file is closed if an earlier write failed. Continue in a new file.
	if l.tail.file == nil {
		return writeResult(len(updates), nil, l.continueLog(updates))
	}
	return writeResult(len(updates), nil, l.append(l.tail, updates))
}

func writeResult(n int, c *Compaction, err error) (int, *Compaction, error) {
	if err != nil {
		return 0, nil, err
	}
	return n, c, nil
}

// append writes updates to t as one record, and syncs the file.
func (l *Log) append(t *tailLog, updates []Update) error {
	record := appendNumbers(append(l.record[:0], t.salt[:]...), t.records+1)
	for i := range updates {
		record = updates[i].append(record)
	}
	if cap(record) <= maxBuffer {
		l.record = record
	}
	t.add(record)
	err := t.write(int(min(4*t.offset, maxSpare)))
	if err == nil {
		err = t.file.Sync()
	}
	if err != nil {
		t.close()
		return err
	}
	t.records++
	l.progress.Add(1)
	l.setSize(fileName{t.number, kindLog, ""}, t.offset)
	return nil
}

// close truncates the preallocated zeros and closes the file. Errors are ignored, because
// correctness does not depend on either step.
func (t *tailLog) close() {
	if t != nil && t.file != nil {
		t.file.Truncate(t.offset)
		t.file.Close()
		t.file = nil
	}
}

func (l *Log) continueLog(updates []Update) error {
	return l.startLog(l.tail.number+1, l.tail.records, updates)
}

// startLog creates the log file with the given number, writes updates to it, and makes it the tail.
// continues is the number of valid records in the previous log, or 0 if the new log replaces all
// earlier files.
func (l *Log) startLog(number, continues uint64, updates []Update) error {
	l.tail.close()
	n := fileName{number, kindLog, ""}
	w, err := l.create(n)
	if err != nil {
		return err
	}
	t := &tailLog{recordWriter: w, number: number}
	rand.Read(t.salt[:])
	t.add(append(appendNumbers(appendHeader(logMagic, number), continues), t.salt[:]...))
	if err := l.append(t, updates); err != nil {
		l.fs.Remove(l.path(n.with(suffixUnfinished)))
		return err
	}
	t.close() // Windows cannot rename an open file
	l.highest = max(l.highest, number)
	err = l.publish(n)
	if err == nil {
		err = l.reopen(t, n)
	}
	if err == nil {
		l.tail = t
	}
	return err
}

// replace writes u, with its snapshot, as the complete new state, and retires the earlier files.
func (l *Log) replace(u Update) error {
	snapshot := fileName{l.highest + 1, kindSnapshot, ""}
	size, err := l.writeSnapshot(snapshot, u.Base, func() bool { return l.progress.Add(1) > 0 })
	if err == nil {
		err = l.fs.SyncDir(l.dir)
	}
	if err == nil {
		// Publishing the new log commits the replacement. If the process crashes right after that,
		// Open finishes renaming the snapshot.
		err = l.startLog(snapshot.number, 0, []Update{u})
	}
	if err == nil {
		err = l.publish(snapshot)
	}
	if err != nil {
		return err
	}
	l.setSize(snapshot, size)
	l.removeBefore(snapshot.number, u.Base.SetsAside)
	return nil
}

// Close closes the log file. It writes no updates.
func (l *Log) Close() { l.tail.close() }
