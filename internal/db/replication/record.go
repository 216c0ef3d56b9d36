// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/ballot"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// A hostRecord is the content of a host's file. That has it twice, as lines of JSON, since a host without it loses its place.
type hostRecord struct {
	Version int `json:"version"`
	view.Record
	Ballot   *ballot.State `json:"ballot,omitempty"`
	Place    hostLocation  `json:"place"`
	Checksum uint32        `json:"checksum,omitempty"` // CRC-32 of the line without this field
}

const recordVersion = 1

func (r hostRecord) checksum() uint32 {
	r.Checksum = 0
	text, _ := json.Marshal(&r) // none of its types can fail
	return crc32.ChecksumIEEE(text)
}

func (r hostRecord) encode() []byte {
	r.Checksum = r.checksum()
	text, _ := json.Marshal(&r)
	return bytes.Repeat(append(text, '\n'), 2)
}

func decodeRecord(text []byte) (r hostRecord, err error) {
	r, err = decodeLine(text[:len(text)/2])
	if err != nil {
		return decodeLine(text[len(text)/2:])
	}
	return r, nil
}

func decodeLine(text []byte) (r hostRecord, err error) {
	if err := json.Unmarshal(text, &r); err != nil {
		return hostRecord{}, err
	}
	if r.Version != recordVersion {
		return hostRecord{}, fmt.Errorf("it has version %d, and this release reads %d", r.Version, recordVersion)
	}
	if r.Checksum != r.checksum() {
		return hostRecord{}, errors.New("its checksum is wrong")
	}
	r.Checksum = 0
	if err := r.View.Check(); err != nil || r.Host > view.MaxHostID {
		return hostRecord{}, cmp.Or(err, errors.New("an invalid host"))
	}
	return r, nil
}

// ReadRecord decodes what Host.Save was given.
func ReadRecord(text []byte) (view.Record, error) {
	r, err := decodeRecord(text)
	return r.Record, err
}

// A recordWriter stores records. A slow disk delays a review only briefly: the host goes on while the write is
// under way, and only its votes wait. It belongs to the goroutine of the reviews.
type recordWriter struct {
	save       func([]byte) error
	beforeSave func() // is called before each write, in its goroutine
	saved      func() // is called after each write
	latest     hostRecord
	stored     hostRecord
	writing    hostRecord
	result     chan error // nil unless a write is under way
	retryAt    time.Time
	problem    atomic.Pointer[string] // why the latest is not on disk, or nil
}

// store waits for the disk, unless that has failed to keep up already.
func (r *recordWriter) store(latest hostRecord, maxWait time.Duration) {
	r.latest = latest
	if r.isSaved() || r.result != nil || time.Now().Before(r.retryAt) {
		return
	}
	text := latest.encode()
	result := make(chan error, 1)
	r.writing, r.result = latest, result
	go func() {
		r.beforeSave()
		result <- r.save(text)
		r.saved()
	}()
	r.await(maxWait)
}

// repeat has the latest record written once more.
func (r *recordWriter) repeat() { r.stored = hostRecord{} }

// isSaved reports whether the latest record is on disk, or no disk is used.
func (r *recordWriter) isSaved() bool {
	if len(r.result) > 0 {
		r.finish(<-r.result)
	}
	return r.save == nil || (r.result == nil && r.stored == r.latest)
}

func (r *recordWriter) await(maxWait time.Duration) {
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	select {
	case <-timeout.C:
		r.problem.Store(new("the disk does not keep up"))
	case err := <-r.result:
		r.finish(err)
	}
}

func (r *recordWriter) finish(err error) {
	r.result = nil
	if err != nil {
		r.problem.Store(new(err.Error()))
		r.stored, r.retryAt = hostRecord{}, time.Now().Add(time.Second) // the file may have either record
		return
	}
	r.stored = r.writing
	r.problem.Store(nil)
}

// close makes a last attempt.
func (r *recordWriter) close(maxWait time.Duration) {
	if r.result != nil {
		r.await(maxWait)
	}
	r.retryAt = time.Time{}
	r.store(r.latest, maxWait)
}

// FilesClosed follows Run, if the files have taken every change. A disk that was slow or full may have caught up only then.
func (v *Views) FilesClosed() {
	r := &v.recorder
	if r.latest.Behind && r.latest.View.IsCurrent(v.core.config.Node) {
		r.latest.Behind = false
		r.close(v.core.config.LinkTimeout)
	}
}

// A fileMarker tells the files which position their records amount to.
type fileMarker struct {
	files Files // may be nil

	mu   sync.Mutex // guards what follows
	last view.Position
	buf  []byte
}

// mark is exact if no write is between the log and the files.
func (m *fileMarker) mark(log *replica.Log, exact bool) {
	if m.files == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p, partial := log.Position()
	if partial || (!exact && p == m.last) {
		return
	}
	p.Inexact = p.Inexact || !exact
	m.last, m.buf = p, m.buf[:0]
	for _, n := range [...]uint64{p.Epoch.First, uint64(p.Epoch.Process), bit(p.Epoch.Forced), p.Index, p.Writes, p.Time, bit(p.Inexact)} {
		m.buf = binary.AppendUvarint(m.buf, n)
	}
	m.files.Mark(m.buf)
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// decodeMark returns the zero position for files without a mark.
func decodeMark(mark string) view.Position {
	in := valuecodec.Reader{Rest: mark}
	epoch := view.EpochID{First: in.Uvarint64(), Process: view.Process(in.Uvarint64()), Forced: in.Uvarint64() == 1}
	p := view.Position{Epoch: epoch, Index: in.Uvarint64(), Writes: in.Uvarint64(), Time: in.Uvarint64(), Inexact: in.Uvarint64() == 1}
	if in.Bad != "" {
		return view.Position{}
	}
	return p
}
