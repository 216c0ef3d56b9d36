// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"crypto/rand"
	"errors"
	"slices"
	"sync/atomic"
)

// A Log is the files of one member. One goroutine at a time may call Write or Close.
type Log struct {
	directory
	progress atomic.Uint64
	highest  uint64   // no file has a larger number
	tail     *tailLog // nil until there is a state
	record   []byte   // a buffer
}

// A tailLog is the last log.
type tailLog struct {
	*recordWriter // without a file once it is closed
	number        uint64
	salt          [saltBytes]byte
	records       uint64 // that are durable, after the header
}

const saltBytes = 8

// Progress returns a number that grows while Write does its work. It may be called by any goroutine.
func (l *Log) Progress() uint64 { return l.progress.Load() }

// Write makes some of the updates durable, from the first on, and returns how many. After an error
// that is none, and the call can be repeated, with a new Base in place of one that Replaces. If the last of them has a Base that replaces nothing,
// the caller completes the compaction.
func (l *Log) Write(updates []Update) (n int, c *Compaction, err error) {
	for i, u := range slices.Backward(updates) {
		if u.Base != nil && u.Base.Replaces {
			return writeResult(i+1, nil, l.replace(u))
		}
	}
	if l.tail == nil {
		return 0, nil, errors.New("an update has no base")
	}
	if base := updates[0].Base; base != nil {
		err = l.continueLog(updates[:1])
		return writeResult(1, &Compaction{&l.directory, l.tail.number, base}, err)
	}
	if i := slices.IndexFunc(updates, func(u Update) bool { return u.Base != nil }); i > 0 {
		updates = updates[:i]
	}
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

// append writes one record.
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

// close gives the spare zeros back. Nothing depends on its success.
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

// startLog starts a log. It continues the one before it, unless that has no records that count.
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
	t.close() // Windows renames no open file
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

// replace makes an update the whole state.
func (l *Log) replace(u Update) error {
	snapshot := fileName{l.highest + 1, kindSnapshot, ""}
	size, err := l.writeSnapshot(snapshot, u.Base, func() bool { return l.progress.Add(1) > 0 })
	if err == nil {
		err = l.fs.SyncDir(l.dir)
	}
	if err == nil {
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

// Close writes nothing.
func (l *Log) Close() { l.tail.close() }
