// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/syndtr/goleveldb/leveldb/journal"

	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/vfs"
)

const (
	formatVersion = 1
	logMagic      = "lateral raft log\n"
	snapshotMagic = "lateral raft snapshot\n"
)

// A record is read only as far as the file has it, so no length in a file needs a limit.
const (
	// maxBuffer keeps one large record from holding its memory for good.
	maxBuffer = 4 << 20
	// maxSpare bounds the zeros that are written ahead. A sync that does not change the size of its
	// file spares the file system a commit of its own journal.
	maxSpare = 1 << 20
)

// ErrVersion means that a later release has written a file.
var ErrVersion = errors.New("unknown format")

// A damageError is a file whose content is wrong, as opposed to one that cannot be read now.
type damageError struct{ file, what string }

func (d *damageError) Error() string { return d.file + " is damaged: " + d.what }

// A recordWriter frames records, and writes them to a file on demand.
type recordWriter struct {
	file    vfs.File
	journal *journal.Writer
	framed  bytes.Buffer // not written yet
	offset  int64        // of framed in the file
	size    int64        // of the file
	skipped []byte       // the framed bytes of the last record that skip has passed over
}

func newRecordWriter(file vfs.File) *recordWriter {
	w := &recordWriter{file: file}
	w.journal = journal.NewWriter(&w.framed)
	return w
}

// add cannot fail, as the journal writes to memory.
func (w *recordWriter) add(record []byte) {
	part, _ := w.journal.Next()
	part.Write(record)
	w.journal.Flush()
}

// skip passes over a record that the file has already.
func (w *recordWriter) skip(record []byte) {
	w.add(record)
	w.offset += int64(w.framed.Len())
	w.skipped = append(w.skipped[:0], w.framed.Bytes()...)
	w.framed.Reset()
}

// rewriteSkipped writes the last skipped record again, in its place.
func (w *recordWriter) rewriteSkipped() error {
	start := w.offset - int64(len(w.skipped))
	vfs.DropCacheFrom(w.file, start)
	_, err := w.file.WriteAt(w.skipped, start)
	w.skipped = nil
	return err
}

// write writes the added records. If the file has to grow, spare zeros follow them.
func (w *recordWriter) write(spare int) error {
	end := w.offset + int64(w.framed.Len())
	if end > w.size {
		w.framed.Write(make([]byte, spare))
		w.size = end + int64(spare)
	}
	if _, err := w.file.WriteAt(w.framed.Bytes(), w.offset); err != nil {
		return err
	}
	w.offset = end
	w.framed.Reset()
	if w.framed.Cap() > maxBuffer {
		w.framed = bytes.Buffer{}
	}
	return nil
}

// A recordReader yields the records of a file up to the first that is not whole.
type recordReader struct {
	name    string
	file    vfs.File
	size    int64
	source  *io.SectionReader
	journal *journal.Reader
	record  bytes.Buffer
	failure error // of the file system
}

func newRecordReader(name string, file vfs.File) (*recordReader, error) {
	size, err := file.Size()
	r := &recordReader{name: name, file: file, size: size, source: io.NewSectionReader(file, 0, size)}
	r.journal = journal.NewReader(r, nil, true, true)
	return r, err
}

// Read is called by the journal, whose errors do not tell a failure from a bad record.
func (r *recordReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.failure = err
	}
	return n, err
}

// next returns a record that is valid until the next call.
func (r *recordReader) next() (record []byte, ok bool) {
	part, err := r.journal.Next()
	if err == nil {
		r.record.Reset()
		_, err = r.record.ReadFrom(part)
	}
	return r.record.Bytes(), err == nil
}

// damaged returns the error for a record that is missing or wrong.
func (r *recordReader) damaged(format string, args ...any) error {
	if r.failure != nil {
		return r.failure
	}
	return &damageError{r.name, fmt.Sprintf(format, args...)}
}

func appendHeader(magic string, number uint64) []byte {
	return appendNumbers([]byte(magic), formatVersion, number)
}

// header reads the first record, and returns it with the fields after those of appendHeader.
func (r *recordReader) header(magic string, number uint64) (record []byte, rest *fields, err error) {
	record, ok := r.next()
	after, found := bytes.CutPrefix(record, []byte(magic))
	if !ok || !found {
		return nil, nil, r.damaged("its header cannot be read")
	}
	rest = &fields{Rest: after}
	if version := rest.Uvarint64(); version != formatVersion {
		return nil, nil, fmt.Errorf("%s has an %w, version %d, and this program reads version %d; upgrade it",
			r.name, ErrVersion, version, formatVersion)
	}
	if rest.Uvarint64() != number {
		return nil, nil, r.damaged("it was written under another name")
	}
	return record, rest, nil
}

// fields reads the content of a record.
type fields = valuecodec.ReaderOf[[]byte]

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendBytes(b, data []byte) []byte { return append(appendNumbers(b, uint64(len(data))), data...) }

func takeBytes(f *fields) []byte { return f.Take(f.Uvarint64()) }
