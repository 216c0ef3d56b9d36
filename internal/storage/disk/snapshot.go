// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bufio"
	"encoding/binary"
	"io"
	"maps"
	"math"
	"os"

	"go.etcd.io/bbolt"

	"lateral/internal/base/cache"
	"lateral/internal/storage/vfs"
)

// A Snapshot holds the contents of a Disk at one moment. It starts as a read transaction on the
// store and a copy of the queue. An open transaction keeps the store from growing, so Detach
// promptly copies the records to a temporary file. A slow reader of the snapshot then does not
// block the writer.
type Snapshot struct {
	state *Disk     // a partial copy of the Disk, with the queue and range tombstones
	tx    *bbolt.Tx // open until Detach; nil if the disk had no store
	// file is the temporary file created by Detach. Each entry is a key length and a record length
	// (4 bytes each), then the key and the record.
	file   *os.File
	stored map[string]bool // queued keys for which the store has a newer version
	err    error
}

// Snapshot captures the current contents of the disk. The caller must call Detach soon, and Close
// when done.
func (d *Disk) Snapshot() *Snapshot {
	d.files.RLock()
	defer d.files.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	m := &Snapshot{stored: map[string]bool{}}
	m.state = &Disk{c: d.c, floors: maps.Clone(d.floors), queue: d.queue.clone(), writing: d.writing.clone(), wiping: d.wiping}
	if d.store != nil && !d.wiping {
		m.err = guard(func() (err error) {
			m.tx, err = d.store.db.Begin(false)
			return err
		})
	}
	return m
}

func (b *writeBatch) clone() *writeBatch {
	if b == nil {
		return nil
	}
	return &writeBatch{notes: maps.Clone(b.notes), floors: maps.Clone(b.floors)}
}

// Detach copies the snapshot's records to a temporary file, and ends its transaction on the store.
// It needs as much free disk space as the live records take.
func (m *Snapshot) Detach() error {
	if m.tx == nil {
		return m.err
	}
	defer m.endTransaction()
	m.file, m.err = os.CreateTemp(m.state.c.Dir, "image")
	if m.err != nil {
		return m.err
	}
	// Unlink the file now, so that a crash leaves nothing behind. On systems that cannot remove an
	// open file, Close tries again.
	os.Remove(m.file.Name())
	m.err = guard(m.copyRecords)
	return m.err
}

func (m *Snapshot) copyRecords() error {
	out := bufio.NewWriter(m.file)
	err := m.tx.Bucket(bucketElements).ForEach(func(key, record []byte) error {
		e, _, err := decode(string(key), record, nil)
		if err != nil || !m.isVisible(&e) {
			return err
		}
		var head [8]byte
		binary.BigEndian.PutUint32(head[:], uint32(len(key)))
		binary.BigEndian.PutUint32(head[4:], uint32(len(record)))
		out.Write(head[:])
		out.Write(key)
		_, err = out.Write(record) // also returns the errors of the earlier writes
		return err
	})
	if err != nil {
		return err
	}
	return out.Flush()
}

// isVisible reports whether the stored element e belongs in the snapshot: it is live, and no queued
// change or range tombstone overrides it. Expiry is checked later, in Each.
func (m *Snapshot) isVisible(e *cache.Element) bool {
	if n, _ := m.state.queuedLocked(e.Key); n != nil {
		deleted := n.kind == remove && !m.state.c.ByStamp
		if deleted || !n.olderThan(e.Stamp) {
			return false
		}
		m.stored[e.Key] = true
	}
	return e.State == cache.Live && !m.state.coveredLocked(e)
}

// Each calls yield once for each element that is live at now, until yield returns false.
func (m *Snapshot) Each(now int64, yield func(*cache.Element) bool) error {
	for key := range m.queuedKeys() {
		n, _ := m.state.queuedLocked(key)
		if n == nil || n.kind != put || m.stored[key] || m.state.isExpired(&n.e, now) {
			continue
		}
		e := n.e
		if !yield(&e) {
			return nil
		}
	}
	if m.file == nil {
		return nil
	}
	in := bufio.NewReader(io.NewSectionReader(m.file, 0, math.MaxInt64))
	for {
		e, err := readSnapshotRecord(in)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if !m.state.isExpired(&e, now) && !yield(&e) {
			return nil
		}
	}
}

func (m *Snapshot) queuedKeys() map[string]*queuedChange {
	all := maps.Clone(m.state.queue.notes)
	if m.state.writing != nil {
		maps.Copy(all, m.state.writing.notes)
	}
	return all
}

func readSnapshotRecord(in io.Reader) (e cache.Element, err error) {
	var head [8]byte
	_, err = io.ReadFull(in, head[:])
	if err != nil {
		return e, err
	}
	keyLen := binary.BigEndian.Uint32(head[:])
	both := make([]byte, keyLen+binary.BigEndian.Uint32(head[4:]))
	n, _ := io.ReadFull(in, both)
	if n < len(both) {
		return e, io.ErrUnexpectedEOF
	}
	e, _, err = decode(string(both[:keyLen]), both[keyLen:], nil)
	return e, err
}

func (m *Snapshot) endTransaction() {
	if m.tx != nil {
		guard(m.tx.Rollback)
		m.tx = nil
	}
}

// Close releases the snapshot's transaction and temporary file.
func (m *Snapshot) Close() {
	m.endTransaction()
	if m.file != nil {
		vfs.CloseGradually(m.file)
		os.Remove(m.file.Name())
	}
}
