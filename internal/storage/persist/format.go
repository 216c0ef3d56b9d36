// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/vfs"
)

// The versions of the file format. One reader serves all. New files always get Version, and a
// snapshot replaces files of another version as soon as they have been loaded.
const (
	// firstVersion was written by releases c582e3b to 5c49f551, until a file needed version 2.
	firstVersion = 1
	// Version adds effects: records that describe an edit instead of the whole new value.
	Version = 2
	// stagedVersion has the same content as Version. Release e2c1e59c gave it to a log or tail file
	// during an import.
	stagedVersion = 3
)

const (
	fileMagic       = "LATERAL\n"
	fileHeaderSize  = 28
	blockMagic      = "LTRB"
	blockHeaderSize = 20

	// Special values of file.follows: the log is the very first one, or records before it were
	// lost, so that it is valid only with its own snapshot.
	followsNoData = 0
	followsBreak  = -1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrVersion is wrapped by the error for a file whose format version this release cannot read.
var ErrVersion = errors.New("unknown format")

var errChecksum = errors.New("a checksum is wrong")

// A file is an open log, snapshot or tail file.
type file struct {
	vfs.File
	path    string
	salt    uint32
	version uint32
	// follows is the length of the previous log, or followsNoData or followsBreak.
	follows int64
	size    int64  // the end of the last block, where the next block is written
	padded  int64  // the end of the zeros that follow the last block of a log; see padding.go
	scratch []byte // buffer reused by writeBlock

	// called after each MiB of a long block is checksummed or written; may be nil
	advanced func()
}

func createFile(fsys vfs.FS, path string, follows int64) (*file, error) {
	opened, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return nil, err
	}
	f := &file{File: opened, path: path, salt: rand.Uint32(), version: Version, follows: follows, size: fileHeaderSize}
	err = f.writeHeader()
	if err != nil {
		f.Close()
		fsys.Remove(path)
		return nil, err
	}
	return f, nil
}

func (f *file) writeHeader() error {
	b := binary.BigEndian.AppendUint32([]byte(fileMagic), f.version)
	b = binary.BigEndian.AppendUint32(b, f.salt)
	b = binary.BigEndian.AppendUint64(b, uint64(f.follows))
	_, err := f.WriteAt(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0)
	return err
}

func (f *file) readHeader() error {
	var b [fileHeaderSize]byte
	if _, err := f.ReadAt(b[:], 0); err != nil {
		return fmt.Errorf("its header cannot be read: %w", err)
	}
	if string(b[:8]) != fileMagic || crc32.Checksum(b[:24], castagnoli) != binary.BigEndian.Uint32(b[24:]) {
		return errors.New("its header is wrong")
	}
	f.version = binary.BigEndian.Uint32(b[8:])
	if f.version < firstVersion || f.version > stagedVersion {
		return fmt.Errorf("%w: %s has version %d, and this release reads up to version %d", ErrVersion, f.path, f.version, stagedVersion)
	}
	f.salt, f.follows = binary.BigEndian.Uint32(b[12:]), int64(binary.BigEndian.Uint64(b[16:]))
	return nil
}

func (f *file) headerChecksum(offset int64, header []byte) uint32 {
	position := binary.BigEndian.AppendUint64(nil, uint64(offset))
	return crc32.Update(crc32.Update(f.salt, castagnoli, position), castagnoli, header[:blockHeaderSize-4])
}

// writeBlock writes a block at f.size, and returns the block's end. It does not update f.size, so
// calling it again after a failure overwrites the same place.
func (f *file) writeBlock(head []byte, records [][]byte) (end int64, err error) {
	length, sum := len(head), crc32.Checksum(head, castagnoli)
	for _, chunk := range records {
		f.advance(int64(length), len(chunk))
		length += len(chunk)
		sum = crc32.Update(sum, castagnoli, chunk)
	}
	b := append(f.scratch[:0], blockMagic...)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(length)), sum)
	b = append(binary.BigEndian.AppendUint32(b, f.headerChecksum(f.size, b)), head...)
	// copy the first chunk behind the header, so that a small block takes one system call
	if len(records) > 0 && len(records[0]) <= chunkSize {
		b, records = append(b, records[0]...), records[1:]
	}
	f.scratch, end = b, f.size
	for _, piece := range append([][]byte{b}, records...) {
		if _, err := f.WriteAt(piece, end); err != nil {
			return 0, err
		}
		f.advance(end-f.size, len(piece))
		end += int64(len(piece))
	}
	return end, nil
}

// advance calls f.advanced if the given range of a block crosses a MiB boundary.
func (f *file) advance(from int64, bytes int) {
	const stride = 1 << 20
	if f.advanced != nil && from/stride != (from+int64(bytes))/stride {
		f.advanced()
	}
}

// readBlock verifies the block at offset, and returns its content. It reuses buf if buf is large
// enough.
func (f *file) readBlock(offset int64, buf []byte) ([]byte, error) {
	var header [blockHeaderSize]byte
	if _, err := f.ReadAt(header[:], offset); err != nil {
		return buf, err
	}
	if string(header[:4]) != blockMagic || f.headerChecksum(offset, header[:]) != binary.BigEndian.Uint32(header[16:]) {
		return buf, errChecksum
	}
	length := binary.BigEndian.Uint64(header[4:])
	if length > uint64(f.size-offset-blockHeaderSize) {
		return buf, io.ErrUnexpectedEOF
	}
	buf = slices.Grow(buf[:0], int(length))[:length]
	if n, err := f.ReadAt(buf, offset+blockHeaderSize); n < len(buf) {
		return buf, err
	}
	if crc32.Checksum(buf, castagnoli) != binary.BigEndian.Uint32(header[12:]) {
		return buf, errChecksum
	}
	return buf, nil
}

// nextBlock returns the offset of the first intact block header beyond the offset after, or the
// file's size if there is none.
func (f *file) nextBlock(after int64) int64 {
	const step = 64 << 10
	window := make([]byte, step+blockHeaderSize)
	for from := after + 1; from < f.size; from += step {
		n, _ := f.ReadAt(window, from) // treat an unreadable range as containing no block
		for at := 0; at+blockHeaderSize <= n; at++ {
			skip := bytes.Index(window[at:n], []byte(blockMagic))
			at += skip
			if skip < 0 || at+blockHeaderSize > n {
				break
			}
			if f.headerChecksum(from+int64(at), window[at:]) == binary.BigEndian.Uint32(window[at+16:]) {
				return from + int64(at)
			}
		}
	}
	return f.size
}

// A blockHead is the metadata that precedes a block's records. The package comment describes its
// fields.
type blockHead struct {
	last    bool
	time    int64
	owner   cache.NodeID
	stable  uint64
	regions []string
	notes   map[string]string
	end     streamPoint // the position at which the block ends; zero in a snapshot
}

func (h *blockHead) encode() []byte {
	b := make([]byte, 1, 160)
	if h.last {
		b[0] = 1
	}
	for _, n := range []uint64{uint64(h.time), uint64(h.owner), h.stable} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = binary.AppendUvarint(b, uint64(len(h.regions)))
	for _, name := range h.regions {
		b = valuecodec.AppendText(b, name)
	}
	// The block's end position is stored as an extra note.
	if h.end.stream == 0 {
		b = binary.AppendUvarint(b, uint64(len(h.notes)))
	} else {
		b = binary.AppendUvarint(b, uint64(len(h.notes)+1))
		b = valuecodec.AppendText(valuecodec.AppendText(b, pointNote), h.end.encode())
	}
	if len(h.notes) == 0 {
		return b
	}
	for _, name := range slices.Sorted(maps.Keys(h.notes)) {
		b = valuecodec.AppendText(valuecodec.AppendText(b, name), h.notes[name])
	}
	return b
}

// readHead decodes a blockHead. It copies the strings, so the caller may reuse the block's buffer.
func readHead(r *valuecodec.Reader) blockHead {
	h := blockHead{last: r.Byte() == 1, time: int64(r.Uint64()), owner: cache.NodeID(r.Uint64()), stable: r.Uint64(), notes: map[string]string{}}
	for n := r.Uvarint(); n > 0 && r.Bad == ""; n-- {
		h.regions = append(h.regions, strings.Clone(r.Text()))
	}
	for n := r.Uvarint(); n > 0 && r.Bad == ""; n-- {
		name := strings.Clone(r.Text())
		h.notes[name] = strings.Clone(r.Text())
	}
	h.end = decodePoint(h.notes[pointNote])
	delete(h.notes, pointNote)
	return h
}
