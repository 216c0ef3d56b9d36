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
	"lateral/internal/transfer/bulk"
)

// A Batch is a list of writes from an import, which the primary applies atomically. It is sent with
// the service replication.Batches. An import blocks ordinary commands, but not its own batches (see
// holds and markers in package bulk).
//
// A request encodes each write as: the region (text), the expiry time (varint), the command (text),
// and a part. A part is its payload (text) and, unless that is empty, its three numbers (varints)
// and two flags. The reply is an outcome of package commandcodec that contains Receipt.Time as a
// uvarint.
type Batch []BatchWrite

// A BatchWrite is a put or a removal.
type BatchWrite struct {
	cache.Command
	Expires int64      // ms since 1970; 0 means that Attr decides
	Part    *bulk.Part // replaces Value if not nil
}

// A Receipt is the outcome of a Batch.
type Receipt struct {
	// Time is a stamp time after the batch's writes, and before all later writes.
	Time uint64
	Err  error
}

// A BatchWriter applies the writes of a batch on the primary, within a group. If pace is not nil,
// calling it waits until the tiers and peers can accept more writes.
type BatchWriter func(Batch) (_ Receipt, pace func())

// Start applies the batch on the primary: directly if this host is the primary, and otherwise by
// forwarding it. done is called with the result after the commit, and must not block.
func (b Batch) Start(o *replication.Replicator, write BatchWriter, done func(Receipt)) {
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
		term.Commit(func(doubt error) { done(Receipt{receipt.Time, errors.Join(receipt.Err, doubt)}) })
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
	reply := wireErrors.Join(binary.AppendUvarint(nil, receipt.Time), receipt.Err)
	request.AnswerDelayed(reply, pace)
}

func (b Batch) encode() (request []byte) {
	var command []byte
	for _, w := range b {
		w.Value = collection.Portable(w.Value)
		command = commandcodec.AppendCommand(command[:0], &w.Command)
		request = binary.AppendVarint(valuecodec.AppendText(request, w.Region), w.Expires)
		request = appendPart(valuecodec.AppendText(request, borrow.String(command)), w.Part)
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
		b = append(b, BatchWrite{c, expires, readPart(&in)})
	}
	return b, commandcodec.ReadError(&in)
}

func appendPart(b []byte, p *bulk.Part) []byte {
	if p == nil {
		return valuecodec.AppendText(b, "")
	}
	b = valuecodec.AppendText(b, p.Payload)
	for _, n := range []int64{int64(p.Offset), int64(p.Length), p.Ahead} {
		b = binary.AppendVarint(b, n)
	}
	return append(b, commandcodec.Flag(p.Later), commandcodec.Flag(p.Creates))
}

func readPart(in *valuecodec.Reader) *bulk.Part {
	payload := in.Text()
	if payload == "" {
		return nil
	}
	return &bulk.Part{Payload: payload, Offset: int(in.Varint()), Length: int(in.Varint()), Ahead: in.Varint(), Later: in.Byte() != 0, Creates: in.Byte() != 0}
}

func decodeReceipt(reply []byte, err error) Receipt {
	if err == nil {
		reply, err = wireErrors.Split(reply)
	}
	time, _ := binary.Uvarint(reply)
	return Receipt{time, err}
}
