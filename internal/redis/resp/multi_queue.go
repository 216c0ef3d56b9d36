// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"encoding/binary"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// maxUnpacked is how many commands of a transaction are stored as command.Request values. Later
// commands are packed, because a short command takes several times its size as a Request, and it is
// not yet known whether the transaction fits in memory.
const maxUnpacked = 1024

// A packedQueue stores commands compactly. Each is encoded as its index in rows, its number of
// words, and each word as a length-prefixed text.
type packedQueue struct {
	chunks       [][]byte
	rows         []*command.Command
	count, words int
}

const packedChunk = 64 << 10

func (tx *transaction) length() int { return len(tx.queued) + tx.packed.count }

// isLarge reports whether the transaction is so large that EXEC must first reserve memory with
// client.checkLarge.
func (tx *transaction) isLarge() bool {
	return tx.packed.count > 0 || tx.work > wire.MaxKeptBuffer
}

// sizeOf returns the bytes that a command would take if it were queued next.
func (tx *transaction) sizeOf(args [][]byte) int {
	if len(tx.queued) < maxUnpacked {
		return requestBytes + wire.Size(args) + sliceHeader*len(args)
	}
	return 2 + wire.Size(args) + len(args)
}

// add queues a copy of a command.
func (tx *transaction) add(cmd *command.Command, args [][]byte) {
	tx.noteQueued(cmd, args)
	if len(tx.queued) >= maxUnpacked {
		tx.packed.add(cmd, args)
		return
	}
	kept := make([][]byte, len(args))
	for i, arg := range args {
		kept[i] = borrow.Append([]byte{}, borrow.String(arg))
	}
	tx.queued = append(tx.queued, command.Request{Command: cmd, Args: kept})
}

// databaseOfNext returns the database in which the next command would run, given the database that
// was selected before MULTI.
func (tx *transaction) databaseOfNext(before int) int {
	if tx.selected != nil {
		return *tx.selected
	}
	return before
}

// noteQueued updates what the transaction records about its commands.
func (tx *transaction) noteQueued(cmd *command.Command, args [][]byte) {
	if database := cmd.DatabaseAfter(-1, args); database >= 0 {
		tx.selected = new(database)
	}
	tx.changesLibraries = tx.changesLibraries || cmd.ChangesLibraries(args)
	size := wire.Size(args)
	tx.work += size + requestBytes + sliceHeader*len(args) // for the message to the primary and the argument slices
	if cmd.Has(command.Write) {
		bytes, _ := cmd.EstimateMemory(args)
		tx.work += bytes
	}
}

func (q *packedQueue) add(cmd *command.Command, args [][]byte) {
	row := slices.Index(q.rows, cmd)
	if row < 0 {
		row, q.rows = len(q.rows), append(q.rows, cmd)
	}
	most, last := wire.Size(args)+binary.MaxVarintLen32*(2+len(args)), len(q.chunks)-1
	if last < 0 || cap(q.chunks[last])-len(q.chunks[last]) < most {
		q.chunks = append(q.chunks, make([]byte, 0, max(most, packedChunk)))
		last++
	}
	b := binary.AppendUvarint(binary.AppendUvarint(q.chunks[last], uint64(row)), uint64(len(args)))
	for _, arg := range args {
		b = valuecodec.AppendText(b, borrow.String(arg))
	}
	q.chunks[last], q.count, q.words = b, q.count+1, q.words+len(args)
}

// unpack decodes the packed commands and appends them to tx.queued.
func (tx *transaction) unpack() {
	q := tx.packed
	tx.packed, tx.queued = packedQueue{}, slices.Grow(tx.queued, q.count)
	words := make([][]byte, 0, q.words)
	for r := range q.each {
		words = append(words, r.Args...)
		r.Args = slices.Clip(words[len(words)-len(r.Args):])
		tx.queued = append(tx.queued, r)
	}
}

// each yields all queued commands. A request's slice of arguments is valid until the next request.
func (tx *transaction) each(yield func(command.Request) bool) {
	for _, q := range tx.queued {
		if !yield(q) {
			return
		}
	}
	tx.packed.each(yield)
}

func (q *packedQueue) each(yield func(command.Request) bool) {
	var next command.Request
	for _, chunk := range q.chunks {
		for r := (valuecodec.Reader{Rest: borrow.String(chunk)}); r.Rest != ""; {
			next.Command, next.Args = q.rows[r.Uvarint()], next.Args[:0]
			for range r.Uvarint() {
				next.Args = append(next.Args, borrow.Bytes(r.Text()))
			}
			if !yield(next) {
				return
			}
		}
	}
}
