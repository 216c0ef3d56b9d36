// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/vfs"
)

type tailBlock struct {
	head    blockHead
	records []byte
}

// syncTail makes the tail files of a killed process durable, so that a power failure during the
// load, which may take minutes, cannot lose them. It ignores errors, because they recur and are
// reported when the files are read or written.
func (l *loader) syncTail() {
	found := false
	for i := range tailNames {
		f, err := l.c.FS.OpenFile(l.tail.path(i), os.O_RDWR)
		if err == nil {
			found = true
			vfs.Rewrite(f)
			f.Close()
		}
	}
	if found {
		l.c.FS.SyncDir(l.c.Dir)
	}
}

// loadTail applies the records in the tail files that continue the log without a gap. It also makes
// them the pending block, which Start appends to the log.
func (l *loader) loadTail() error {
	var blocks []tailBlock
	for i := range tailNames {
		found, err := l.readTail(i)
		if err != nil {
			return err
		}
		blocks = append(blocks, found...)
	}
	// Blocks may overlap each other and the log. Go through them in order, take the bytes that are
	// new, and stop at the first gap.
	slices.SortFunc(blocks, func(a, b tailBlock) int { return cmp.Compare(a.head.end.events, b.head.end.events) })
	var all tailBlock
	offset := l.end.offset
	for _, b := range blocks {
		missing := b.head.end.offset - offset
		if missing < 0 || missing > int64(len(b.records)) {
			break
		}
		all.head, offset = b.head, b.head.end.offset
		all.records = append(all.records, b.records[len(b.records)-int(missing):]...)
	}
	if all.head.end.stream == 0 {
		return nil
	}
	if err := l.applyBlock(&all.head, borrow.String(all.records)); err != nil {
		l.damaged("*.tail", "%v", err)
		return nil
	}
	l.pending = &pendingBlock{head: all.head, records: recordBatch{chunks: [][]byte{all.records}, bytes: len(all.records)}}
	return nil
}

// readTail returns the blocks of a tail file that extend beyond the log. Tail files are written
// without syncing, so a bad block is treated as the end of the file, not as damage.
func (l *loader) readTail(index int) (blocks []tailBlock, err error) {
	f, torn, err := l.openFile(l.tail.path(index))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	l.tail.files[index].length = f.size
	if torn != nil {
		return nil, nil
	}
	for offset := int64(fileHeaderSize); offset < f.size; {
		content, torn := f.readBlock(offset, nil)
		if torn != nil {
			break
		}
		offset += blockHeaderSize + int64(len(content))
		r := valuecodec.Reader{Rest: borrow.String(content)}
		h := readHead(&r)
		if r.Bad == "" && h.end.stream == l.end.stream && h.end.events > l.end.events {
			blocks = append(blocks, tailBlock{h, content[len(content)-len(r.Rest):]})
		}
	}
	return blocks, nil
}

// beginStream writes this process's first log block, which its tail files will continue. The block
// includes the records recovered from the previous process's tail files, so those files may be
// overwritten afterwards. If the write fails, the writer goroutine retries it.
func (w *writer) beginStream() {
	if w.log == nil {
		return
	}
	recovered := w.pending != nil
	if !recovered {
		w.pending = &pendingBlock{head: w.newHead()}
	}
	b := w.pending
	b.records.end = w.queue.syncedPoint()
	b.head.end = b.records.end
	if recovered {
		// recovered records are about to be served, so they must survive a power failure
		w.syncPending()
		return
	}
	_, err := w.log.writeBlock(b.head.encode(), b.records.chunks)
	if err == nil {
		w.queue.anchor()
	}
}
