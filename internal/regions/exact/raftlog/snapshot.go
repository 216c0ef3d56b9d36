// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"context"
	"errors"
	"os"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Record kinds in a snapshot file. Each record after the header begins with its kind and its
// sequence number.
const (
	recordPiece = iota + 1
	recordEnd
)

const (
	writeBytes = 256 << 10
	// syncBytes is how much of a snapshot is written between syncs. On file systems with a single
	// journal, that limits how much data a sync of the log has to wait for.
	syncBytes = 4 << 20
)

// A Compaction is a snapshot that has yet to be written. The state on disk is complete without it.
type Compaction struct {
	d      *directory
	number uint64
	base   *Base
}

// Run writes the snapshot and deletes the files that it supersedes. It may run concurrently with
// Log.Write.
func (c *Compaction) Run(ctx context.Context) error {
	n := fileName{c.number, kindSnapshot, ""}
	size, err := c.d.writeSnapshot(n, c.base, func() bool { return ctx.Err() == nil })
	if err == nil {
		err = c.d.publish(n)
	}
	if err != nil {
		return err
	}
	c.d.setSize(n, size)
	c.d.removeBefore(c.number, false)
	return nil
}

// writeSnapshot writes and syncs a snapshot file, but leaves it under its unfinished name. It calls
// keepGoing before each piece, and aborts if the result is false.
func (d *directory) writeSnapshot(n fileName, base *Base, keepGoing func() bool) (size int64, err error) {
	if base.spent {
		return 0, errors.New("a snapshot cannot be written twice")
	}
	base.spent = true
	meta, err := proto.Marshal(base.Snapshot)
	if err != nil {
		return 0, err
	}
	w, err := d.create(n)
	if err != nil {
		return 0, err
	}
	w.add(appendBytes(appendNumbers(appendHeader(snapshotMagic, n.number), base.PriorIndex, base.PriorTerm), meta))
	err = errors.Join(writePieces(w, base.Source, keepGoing), w.file.Close())
	if err != nil {
		d.fs.Remove(d.path(n.with(suffixUnfinished)))
	}
	return w.offset, err
}

func writePieces(w *recordWriter, source func([]byte) ([]byte, bool), keepGoing func() bool) error {
	var record []byte
	var pieces uint64
	var synced int64
	for more := source != nil; more; pieces++ {
		if !keepGoing() {
			return context.Canceled
		}
		record, more = source(appendNumbers(record[:0], recordPiece, pieces))
		w.add(record)
		if w.framed.Len() < writeBytes {
			continue
		}
		err := w.write(0)
		if err == nil && w.offset-synced >= syncBytes {
			synced, err = w.offset, w.file.Sync()
		}
		if err != nil {
			return err
		}
	}
	w.add(appendNumbers(nil, recordEnd, pieces))
	if err := w.write(0); err != nil {
		return err
	}
	return w.file.Sync()
}

// readSnapshot reads the snapshot n, passes each piece to add, and returns the snapshot's position.
func (d *directory) readSnapshot(n fileName, add func(piece []byte) error) (Position, error) {
	r, err := d.read(n, os.O_RDONLY)
	if err != nil {
		return Position{}, err
	}
	defer r.file.Close()
	_, header, err := r.header(snapshotMagic, n.number)
	if err != nil {
		return Position{}, err
	}
	at := Position{PriorIndex: header.Uvarint64(), PriorTerm: header.Uvarint64(), Snapshot: &pb.SnapshotMetadata{}}
	err = proto.Unmarshal(takeBytes(header), at.Snapshot)
	if err != nil || header.Bad != "" {
		return Position{}, r.damaged("its header is malformed")
	}
	for pieces := uint64(0); ; pieces++ {
		record, ok := r.next()
		f := &fields{Rest: record}
		kind, number := f.Uvarint64(), f.Uvarint64()
		switch {
		case !ok, f.Bad != "", number != pieces:
			return Position{}, r.damaged("piece %d is missing, or fails its checksum", pieces)
		case kind == recordEnd:
			d.setSize(n, r.size)
			return at, nil
		}
		if err := add(f.Rest); err != nil {
			return Position{}, err
		}
	}
}
