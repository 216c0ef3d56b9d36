// SPDX-License-Identifier: Apache-2.0

package commands

import (
	"encoding/binary"
	"errors"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication"
	"lateral/internal/storage/collection"
	"lateral/internal/transfer/bulkload"
)

// A Batch is a list of writes from an import, which the primary applies atomically. It is sent with
// the service replication.Batches. An import blocks ordinary commands, but not its own batches (see
// holds and markers in package bulkload).
//
// A request encodes each write as: the region (text), the expiry time (varint), the command (text),
// and a reserved text that must be empty. The reply is an outcome of package commandcodec that
// contains Time, Before and Kept of the bulkload.Receipt as uvarints.
type Batch []BatchWrite

// A BatchWrite is a put or a removal. A put without a key is a step; see bulkload.Put.
type BatchWrite struct {
	cache.Command
	Expires int64 // ms since 1970; 0 means that Attr decides
}

// A BatchWriter applies the writes of a batch on the primary, within a group. If pace is not nil,
// calling it waits until the tiers and peers can accept more writes.
type BatchWriter func(Batch) (_ bulkload.Receipt, pace func())

// Start applies the batch on the primary: directly if this host is the primary, and otherwise by
// forwarding it. done is called with the result after the commit, and must not block.
func (b Batch) Start(o *replication.Replicator, write BatchWriter, done func(bulkload.Receipt)) {
	term := o.Executor.Enter()
	if term == nil {
		o.Calls.Submit(replication.Batches, b.encode(), func(reply []byte, err error) { done(decodeReceipt(reply, err)) })
	} else {
		o.CommandLock().Lock()
		o.Executor.Begin()
		// Ignore the function that waits for the tiers, because a caller on this host already
		// throttles itself by them.
		receipt, _ := write(b)
		o.Executor.End()
		o.CommandLock().Unlock()
		o.Executor.Leave()
		term.Commit(func(doubt error) {
			receipt.Err = errors.Join(receipt.Err, doubt)
			done(receipt)
		})
	}
	o.Calls.Flush()
}

// ServeBatch handles a forwarded batch on the primary.
func ServeBatch(request *replication.Request, write BatchWriter) {
	b, err := decodeBatch(string(request.Payload))
	if err != nil {
		request.Decline()
		return
	}
	receipt, pace := write(b)
	var reply []byte
	for _, n := range []uint64{receipt.Time, receipt.Before, uint64(receipt.Kept)} {
		reply = binary.AppendUvarint(reply, n)
	}
	request.AnswerDelayed(wireErrors.Join(reply, receipt.Err), pace)
}

func (b Batch) encode() (request []byte) {
	var command []byte
	for _, w := range b {
		w.Value = collection.Portable(w.Value)
		command = commandcodec.AppendCommand(command[:0], &w.Command)
		request = binary.AppendVarint(valuecodec.AppendText(request, w.Region), w.Expires)
		request = valuecodec.AppendText(valuecodec.AppendText(request, borrow.String(command)), "")
	}
	return request
}

func decodeBatch(request string) (b Batch, err error) {
	in := valuecodec.Reader{Rest: request}
	for in.Rest != "" {
		region, expires := in.Text(), in.Varint()
		// Clone the command, or a single stored key would keep the whole request in memory.
		c, err := commandcodec.DecodeCommand(strings.Clone(in.Text()))
		if err != nil {
			return nil, err
		}
		c.Region = region
		b = append(b, BatchWrite{c, expires})
		in.TextUpTo(0)
	}
	return b, commandcodec.ReadError(&in)
}

func decodeReceipt(reply []byte, err error) bulkload.Receipt {
	if err == nil {
		reply, err = wireErrors.Split(reply)
	}
	in := valuecodec.Reader{Rest: borrow.String(reply)}
	return bulkload.Receipt{Time: in.Uvarint64(), Before: in.Uvarint64(), Kept: int(in.Uvarint64()), Err: err}
}
