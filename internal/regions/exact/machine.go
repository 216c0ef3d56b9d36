// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"errors"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/regions/exact/consensus"
)

// stateMachine adapts a Region to consensus.Machine, and txBatch adapts a Tx to consensus.Batch.
type (
	stateMachine struct{ *Region }
	txBatch      struct{ *Tx }
)

// scratchBytes is the size of the reusable buffer for the effects of a batch. Larger batches
// allocate.
const scratchBytes = 64 << 10

// expireBytes limits the size of the expiry effects that Begin adds to one batch.
const expireBytes = 64 << 10

// Begin starts a batch on the leader. The batch first removes expired keys and hash fields, up to
// expireBytes of effects.
func (m stateMachine) Begin(now int64) consensus.Batch {
	m.mu.Lock()
	defer m.mu.Unlock()
	tx := &Tx{r: m.Region, state: newWriteBuffer(m.state, &m.mu), now: now, effects: m.scratch[:0]}
	for e := range m.state.byExpiry.Scan {
		if int64(e.order) > now || len(tx.effects) >= expireBytes {
			break
		}
		tx.expire(e.Element)
	}
	for e := range m.state.byFieldExpiry.Scan {
		if int64(e.order) > now || len(tx.effects) >= expireBytes {
			break
		}
		if !tx.expired(e.Element) {
			tx.expireFields(e.Element)
		}
	}
	return txBatch{tx}
}

func (m stateMachine) Due(now int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if first, ok := m.state.byExpiry.Min(); ok && int64(first.order) <= now {
		return true
	}
	first, ok := m.state.byFieldExpiry.Min()
	return ok && int64(first.order) <= now
}

func (m stateMachine) Apply(effects []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leads = m.Group.Status().Leader == m.name
	before := m.state.weight
	err := m.state.apply(borrow.String(effects), m.c.Attr, m.notifyLocked)
	m.reportGrowth(m.state.weight - before)
	return err
}

// The last byte of a request holds its kind. The last byte of a reply says whether the reply is an
// error.
const (
	requestCommand = iota
	requestHandler
	requestSlow   // a flag bit, combined with a kind
	requestImport = 4
)

func (stateMachine) Slow(request []byte) bool {
	return len(request) > 0 && request[len(request)-1]&requestSlow != 0
}

// slowBytes is the size from which a request of any kind is marked as slow.
const slowBytes = 64 << 10

func appendKind(request []byte, kind byte, slow bool) []byte {
	return append(request, kind|requestSlow*commandcodec.Flag(slow || len(request) >= slowBytes))
}

// ErrNoHandler reports that the leader has no Handler. The request was not executed and can be
// retried, which Call does.
var ErrNoHandler = errors.New("the leader does not serve RESP; a member that does will take over")

func (b txBatch) Execute(request []byte) (reply []byte, wrote bool) {
	before, err := len(b.effects), errEncoding
	switch last, handler := len(request)-1, b.r.handler.Load(); {
	case last < 0:
	case request[last]&^requestSlow == requestCommand:
		err = b.Atomically(func() { reply = b.command(borrow.String(request[:last])) })
	case request[last]&^requestSlow == requestImport:
		err = b.Atomically(func() { b.Abort(b.importPart(borrow.String(request[:last]))) })
	case handler == nil:
		err = ErrNoHandler
	default:
		reply, err = (*handler)(b.Tx, request[:last]), nil
	}
	return wireErrors.Join(reply, err), len(b.effects) > before
}

func (b txBatch) command(request string) []byte {
	c, err := commandcodec.DecodeCommand(request)
	var rep cache.Reply
	if err == nil {
		rep, err = b.Do(c)
	}
	if err != nil {
		b.Abort(err)
	}
	return commandcodec.EncodeReply(&rep)
}

func (b txBatch) Effects() []byte { return b.effects }
