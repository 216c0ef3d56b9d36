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

	"lateral/cache"
)

// An Snapshot is what a disk held at one moment. It begins as a transaction of the store and a copy of the
// queue. An open transaction keeps the store from growing, so Detach copies its records to a file at once,
// and a slow reader of the image holds up no writer.
type Snapshot struct {
	state  *Disk           // has only what decides between the queue and the store
	tx     *bbolt.Tx       // until Detach; nil if the disk had no store
	file   *os.File        // from Detach on: the length of a key and of its record (4 bytes each), then both
	stored map[string]bool // keys of the queue for which the store has a newer version
	err    error
}

// Snapshot returns what the disk holds now. Detach must follow soon, and Close at the end.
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

// Detach ends the image's use of the store. It needs as much space beside that as the live records have.
func (m *Snapshot) Detach() error {
	if m.tx == nil {
		return m.err
	}
	defer m.endTransaction()
	m.file, m.err = os.CreateTemp(m.state.c.Dir, "image")
	if m.err != nil {
		return m.err
	}
	os.Remove(m.file.Name()) // so that a crash leaves nothing; Close tries again where an open file cannot be removed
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

// isVisible reports whether Look would have returned a stored element as live, lifetimes aside.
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

// Each yields the elements that are live at a time, each once, until yield returns false.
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

// Close releases the image.
func (m *Snapshot) Close() {
	m.endTransaction()
	if m.file != nil {
		m.file.Close()
		os.Remove(m.file.Name())
	}
}
