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
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// A hostRecord is the replication state that a host keeps on disk. The file contains it twice, as
// two lines of JSON, because a host that cannot read its record loses its identity in the cluster.
type hostRecord struct {
	Version int `json:"version"`
	view.Record
	Ballot   *view.BallotState `json:"ballot,omitempty"`
	Place    hostLocation      `json:"place"`
	Checksum uint32            `json:"checksum,omitempty"` // CRC-32 of the line without this field
}

const recordVersion = 1

func (r hostRecord) checksum() uint32 {
	r.Checksum = 0
	text, _ := json.Marshal(&r) // marshaling these types cannot fail
	return crc32.ChecksumIEEE(text)
}

func (r hostRecord) encode() []byte {
	r.View = r.View.WithoutToken()
	r.Checksum = r.checksum()
	text, _ := json.Marshal(&r)
	return bytes.Repeat(append(text, '\n'), 2)
}

// decodeRecord decodes the first half of the file, and falls back on the second half if the first
// is damaged.
func decodeRecord(text []byte) (r hostRecord, err error) {
	r, err = decodeLine(text[:len(text)/2])
	if err != nil {
		return decodeLine(text[len(text)/2:])
	}
	return r, nil
}

// ListedHost returns a host's own entry in the view of its stored record, and the number of other hosts. The
// entry is zero if the record is unreadable, or does not list the host.
func ListedHost(record []byte) (self view.Host, others int) {
	r, err := decodeRecord(record)
	if err != nil || r.View == nil {
		return self, 0
	}
	return r.View.Host(r.Host), len(r.View.Hosts) - 1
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

// A recordWriter stores the hostRecord in the background. A slow disk delays a reconcile pass only
// briefly: the host keeps working while the write is in progress, and only its votes wait. Only the
// reconcile goroutine may use a recordWriter, except for the field problem.
type recordWriter struct {
	save       func([]byte) error
	beforeSave func() // called before each write, in the writing goroutine
	saved      func() // called after each write
	// latest is the record that should be on disk, stored the one that is, and writing the one
	// being written.
	latest  hostRecord
	stored  hostRecord
	writing hostRecord
	result  chan error // nil unless a write is in progress
	beganAt time.Time  // when the last write began
	// isRehearsal is true if the last write only tests the disk, because the record is stored already.
	isRehearsal bool
	retryAt     time.Time
	problem     atomic.Pointer[string] // why the latest record is not on disk, or nil
}

// store starts to write a record, and waits at most maxWait for the disk. It returns immediately if
// the record is already stored, if an earlier write is still in progress, or if a write has just
// failed.
func (r *recordWriter) store(latest hostRecord, maxWait time.Duration) {
	r.latest = latest
	if r.isSaved() || r.result != nil || time.Now().Before(r.retryAt) {
		return
	}
	r.begin(false)
	r.await(maxWait)
}

func (r *recordWriter) begin(isRehearsal bool) {
	text := r.latest.encode()
	result := make(chan error, 1)
	r.writing, r.result, r.beganAt, r.isRehearsal = r.latest, result, time.Now(), isRehearsal
	go func() {
		r.beforeSave()
		result <- r.save(text)
		r.saved()
	}()
}

const (
	// RehearsalInterval is how often a voter writes its record although it is unchanged. A vote is needed only
	// in a failure, and a witness writes nothing else, so nobody would otherwise learn of its faulty disk in time.
	RehearsalInterval = 30 * time.Second
	// maxRehearsalTime is how long such a write may take before the disk counts as too slow for a vote.
	maxRehearsalTime = 2 * time.Second
)

// rehearse writes the stored record again if the last write is older than interval. It never waits for the disk.
//
// After a failed rehearsal the record counts as unsaved, so the other hosts learn that this host cannot vote.
// The primary only reports the problem. It would otherwise resign, although the other disks may have failed
// too, and their hosts may not have noticed that yet.
func (r *recordWriter) rehearse(interval time.Duration, isPrimary bool) {
	if r.save == nil || !r.isSaved() {
		return
	}
	age := time.Since(r.beganAt)
	if r.result != nil && age > maxRehearsalTime {
		r.problem.Store(new("the disk is too slow"))
	}
	hasFailed := r.problem.Load() != nil
	switch {
	case hasFailed && !isPrimary:
		r.repeat()
	case r.result == nil && (age >= interval || (hasFailed && age >= time.Second)):
		r.begin(true)
	}
}

// writingFor returns how long the write in progress has taken so far, or 0 if there is none.
func (r *recordWriter) writingFor() time.Duration {
	if r.result == nil || len(r.result) > 0 {
		return 0
	}
	return time.Since(r.beganAt)
}

// repeat makes the next call of store write the latest record again, even if it is unchanged.
func (r *recordWriter) repeat() { r.stored = hostRecord{} }

// isSaved reports whether the latest record is on disk, or no disk is used.
func (r *recordWriter) isSaved() bool {
	if len(r.result) > 0 {
		r.finish(<-r.result)
	}
	return r.save == nil || ((r.result == nil || r.isRehearsal) && r.stored == r.latest)
}

func (r *recordWriter) await(maxWait time.Duration) {
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	select {
	case <-timeout.C:
		r.problem.Store(new("the disk is too slow"))
	case err := <-r.result:
		r.finish(err)
	}
}

func (r *recordWriter) finish(err error) {
	r.result = nil
	if err != nil {
		r.problem.Store(new(err.Error()))
		if !r.isRehearsal {
			r.stored, r.retryAt = hostRecord{}, time.Now().Add(time.Second) // after an error, the file may hold the old or the new record
		}
		return
	}
	r.stored = r.writing
	r.problem.Store(nil)
}

// close makes a last attempt to store the latest record.
func (r *recordWriter) close(maxWait time.Duration) {
	if r.result != nil {
		r.await(maxWait)
	}
	r.retryAt = time.Time{}
	r.store(r.latest, maxWait)
}

// FilesClosed is called after Run has returned, if the files were closed with every change written.
// It clears the stored flag that says the files lack writes (view.Record.Behind), because a slow or
// full disk may have caught up only at that point.
func (v *Views) FilesClosed() {
	r := &v.recorder
	if r.latest.Behind && r.latest.View.IsInSync(v.core.config.Node) {
		r.latest.Behind = false
		r.close(v.core.config.LinkTimeout)
	}
}

// A fileMarker writes marks to the files that say which log position their content corresponds to.
// A restart reads its position from the last mark.
type fileMarker struct {
	files Files // may be nil
	// damaged is true from a start with damaged files until core.IsDamaged sees the end of the damage.
	damaged atomic.Bool

	mu   sync.Mutex // guards the fields below
	last view.Position
	buf  []byte
}

// mark records the current log position in the files. exact must be true only if no write is in
// progress, so that the files have been given exactly the changes in the log.
func (m *fileMarker) mark(log *replica.Log, exact bool) {
	if m.files == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p, partial := log.Position()
	// Damaged data has no position. Its files keep the mark that says so.
	if partial || (!exact && p == m.last) || (p.Lacking && m.damaged.Load()) {
		return
	}
	p.Inexact = p.Inexact || !exact
	m.last, m.buf = p, m.buf[:0]
	for _, n := range [...]uint64{p.Epoch.First, uint64(p.Epoch.Process), bit(p.Epoch.Forced), p.Index, p.Writes, p.Time, bit(p.Inexact), bit(p.Lacking)} {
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
	p.Lacking = in.Rest != "" && in.Uvarint64() == 1 // the marks of releases up to 5c49f551 end before this field
	if in.Bad != "" {
		return view.Position{}
	}
	return p
}
