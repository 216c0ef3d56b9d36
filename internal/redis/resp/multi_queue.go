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

// maxUnpacked is how many commands of a transaction are kept as they run. Short ones take several times their bytes that
// way, and it is not known yet whether the transaction fits.
const maxUnpacked = 1024

// A packedQueue has commands as bytes: the index of the row, the number of words, and each word as a text.
type packedQueue struct {
	chunks       [][]byte
	rows         []*command.Command
	count, words int
}

const packedChunk = 64 << 10

func (tx *transaction) length() int { return len(tx.queued) + tx.packed.count }

// isLarge reports whether EXEC needs client.checkLarge.
func (tx *transaction) isLarge() bool {
	return tx.packed.count > 0 || tx.work > wire.MaxKeptBuffer
}

// sizeOf returns what the next command takes in the queue.
func (tx *transaction) sizeOf(args [][]byte) int {
	if len(tx.queued) < maxUnpacked {
		return requestBytes + wire.Size(args) + sliceHeader*len(args)
	}
	return 2 + wire.Size(args) + len(args)
}

// add queues a copy of a command.
func (tx *transaction) add(cmd *command.Command, args [][]byte) {
	tx.addWork(cmd, args)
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

func (tx *transaction) addWork(cmd *command.Command, args [][]byte) {
	size := wire.Size(args)
	tx.work += size + requestBytes + sliceHeader*len(args) // the message to the primary, and the words
	if cmd.Has(command.Write) {
		bytes, _ := cmd.Work(args)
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

// unpack moves all commands to the list of those that run.
func (tx *transaction) unpack() {
	q := tx.packed
	tx.packed, tx.queued = packedQueue{}, slices.Grow(tx.queued, q.count)
	words := make([][]byte, 0, q.words)
	for _, chunk := range q.chunks {
		for r := (valuecodec.Reader{Rest: borrow.String(chunk)}); r.Rest != ""; {
			cmd, first := q.rows[r.Uvarint()], len(words)
			for range r.Uvarint() {
				words = append(words, borrow.Bytes(r.Text()))
			}
			tx.queued = append(tx.queued, command.Request{Command: cmd, Args: slices.Clip(words[first:])})
		}
	}
}
