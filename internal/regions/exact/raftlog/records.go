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

// Lengths read from a file need no limit, because a record is never read beyond the end of the
// file.
const (
	// maxBuffer is the largest buffer that is kept for reuse, so that one large record does not pin
	// its memory forever.
	maxBuffer = 4 << 20
	// maxSpare limits the zeros that are preallocated at the end of a log. A sync that does not
	// change the file's size saves the file system a commit of its own journal.
	maxSpare = 1 << 20
)

// ErrVersion reports a file in an unknown format, written by a later release.
var ErrVersion = errors.New("unknown format")

// A damageError reports a file with invalid contents, as opposed to an I/O error that may be
// temporary.
type damageError struct{ file, what string }

func (d *damageError) Error() string { return d.file + " is damaged: " + d.what }

// A recordWriter frames records in memory, and writes them to a file when write is called.
type recordWriter struct {
	file    vfs.File
	journal *journal.Writer
	framed  bytes.Buffer // framed records that are not written yet
	offset  int64        // file offset at which framed will be written
	size    int64        // file size, including preallocated zeros
	skipped []byte       // the framed bytes of the last record passed to skip
}

func newRecordWriter(file vfs.File) *recordWriter {
	w := &recordWriter{file: file}
	w.journal = journal.NewWriter(&w.framed)
	return w
}

// add frames a record. It cannot fail, because the journal writes to memory.
func (w *recordWriter) add(record []byte) {
	part, _ := w.journal.Next()
	part.Write(record)
	w.journal.Flush()
}

// skip advances the writer past a record that is already in the file.
func (w *recordWriter) skip(record []byte) {
	w.add(record)
	w.offset += int64(w.framed.Len())
	w.skipped = append(w.skipped[:0], w.framed.Bytes()...)
	w.framed.Reset()
}

// rewriteSkipped writes the last skipped record again, at the same offset.
func (w *recordWriter) rewriteSkipped() error {
	start := w.offset - int64(len(w.skipped))
	vfs.DropCacheFrom(w.file, start)
	_, err := w.file.WriteAt(w.skipped, start)
	w.skipped = nil
	return err
}

// write writes the added records to the file. If that extends the file, it also preallocates the
// given number of zero bytes.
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

// A recordReader reads the records of a file, up to the first incomplete or corrupt record.
type recordReader struct {
	name    string
	file    vfs.File
	size    int64
	source  *io.SectionReader
	journal *journal.Reader
	record  bytes.Buffer
	failure error // an I/O error from the file system, if any
}

func newRecordReader(name string, file vfs.File) (*recordReader, error) {
	size, err := file.Size()
	r := &recordReader{name: name, file: file, size: size, source: io.NewSectionReader(file, 0, size)}
	r.journal = journal.NewReader(r, nil, true, true)
	return r, err
}

// Read implements io.Reader for the journal. It remembers I/O errors, because the journal's errors
// do not distinguish them from corrupt records.
func (r *recordReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.failure = err
	}
	return n, err
}

// next returns the next record, which is valid until the following call.
func (r *recordReader) next() (record []byte, ok bool) {
	part, err := r.journal.Next()
	if err == nil {
		r.record.Reset()
		_, err = r.record.ReadFrom(part)
	}
	return r.record.Bytes(), err == nil
}

// damaged returns the error for a missing or invalid record: the I/O error that caused it, or else
// a damageError.
func (r *recordReader) damaged(format string, args ...any) error {
	if r.failure != nil {
		return r.failure
	}
	return &damageError{r.name, fmt.Sprintf(format, args...)}
}

func appendHeader(magic string, number uint64) []byte {
	return appendNumbers([]byte(magic), formatVersion, number)
}

// header reads and validates the first record of a file. rest is positioned after the fields that
// appendHeader writes.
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

// fields decodes the fields of a record.
type fields = valuecodec.ReaderOf[[]byte]

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendBytes(b, data []byte) []byte { return append(appendNumbers(b, uint64(len(data))), data...) }

func takeBytes(f *fields) []byte { return f.Take(f.Uvarint64()) }
