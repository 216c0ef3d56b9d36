// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"sync"
	"sync/atomic"

	"lateral/internal/redis/wire"
)

// A bufferBudget keeps the buffers of all clients together within their share of the memory limit.
//
// Half of the share is a pool for all. When that is used up, one client at a time may overdraw it, so
// that clients with half a request each cannot wait for each other for ever. The others wait before a
// large request, transaction or reply grows. Messages and the replies of writes cannot wait: if they
// take the total a quarter beyond the share, the clients that hold most are closed. The room in which
// commands work raises that ceiling for requests and replies.
type bufferBudget struct {
	share atomic.Int64 // 0: no limit
	used  atomic.Int64 // the sum of held in holders; written under mu
	extra func() int64 // that room; takes no lock

	mu              sync.Mutex        // guards the fields below, and the accounts; no other lock is taken under it
	holders         map[*account]bool // the open accounts that hold anything
	overdrawn       *account          // nil: any client may overdraw
	endedOverdrafts uint64            // overdrafts that have ended
	waiters         int
	freed           chan struct{} // closed when waiters should check again; nil if none has asked for it
}

// A bufferKind is one of the kinds of memory that a client holds.
type bufferKind int

const (
	requestBuffer bufferKind = iota
	replyBuffer
	outputBuffer
	pushBuffer
	earlyBuffer
	queuedCommands
	registeredNames // of subscriptions, watched keys and prefixes; they stay for as long as the client likes
	numBufferKinds
)

const (
	// unchargedSize is the size up to which a buffer is not charged, so that ordinary requests take no
	// lock. maxclients bounds the sum of those.
	unchargedSize = 16 << 10
	// noWaitSize is the size up to which a buffer grows without a wait.
	noWaitSize = wire.MaxKeptBuffer
	// maxIdleSize is the most that an idle client keeps for its next request and reply.
	maxIdleSize = 2 * wire.MaxKeptBuffer
)

// An account has what one client holds.
type account struct {
	budget  *bufferBudget
	close   func(held int64) // disconnects the client; called at most once, without the budget's lock
	removed atomic.Bool      // nothing is charged any more

	// sizes are written under the budget's lock by whichever goroutine owns the buffer, which may
	// therefore read its size without that lock.
	sizes  [numBufferKinds]int64
	held   int64 // the sum of sizes
	wanted int64 // the size that was last refused
}

func (b *bufferBudget) pool() int64    { return b.share.Load() / 2 }
func (b *bufferBudget) ceiling() int64 { return b.share.Load() + b.share.Load()/4 }

// exceeds reports whether more bytes would take the total beyond a part of the share.
func (b *bufferBudget) exceeds(more, part int64) bool { return part > 0 && b.used.Load()+more > part }

// tight reports whether idle clients should give up their buffers.
func (b *bufferBudget) tight() bool { return b.exceeds(0, b.pool()/2) }

func (b *bufferBudget) setShare(share int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.share.Store(share)
	b.wakeLocked()
}

// reconcile closes the clients whose memory the data needs.
func (b *bufferBudget) reconcile() {
	b.mu.Lock()
	victims := b.shedLocked()
	b.mu.Unlock()
	closeAll(victims)
}

// oversized returns the bytes of the buffers that are too large for the share. The caller has the budget's lock.
func (a *account) oversized() int64 {
	size := a.sizes[requestBuffer] + a.sizes[replyBuffer] + a.sizes[outputBuffer] + a.sizes[queuedCommands] + a.sizes[pushBuffer]
	if size <= a.budget.share.Load()/3 {
		return 0
	}
	return size
}

func (b *bufferBudget) wakeLocked() {
	if b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
}

// charge records the size of a buffer that cannot wait.
func (a *account) charge(kind bufferKind, size int) {
	if size > unchargedSize || a.sizes[kind] != 0 {
		a.resize(kind, size, 0, false)
	}
}

// reserve is charge for a buffer that is about to grow. The pool must also have room for some spare
// bytes, which are not charged. After false the client should call await.
func (a *account) reserve(kind bufferKind, size, spare int) (granted bool) {
	if size <= noWaitSize {
		a.charge(kind, size)
		return true
	}
	return a.resize(kind, size, int64(spare), true)
}

func (a *account) resize(kind bufferKind, size int, spare int64, mayRefuse bool) (granted bool) {
	if size <= unchargedSize {
		size = 0
	}
	more := int64(size) - a.sizes[kind]
	if more == 0 {
		return true
	}
	b := a.budget
	b.mu.Lock()
	if mayRefuse && more > 0 {
		admitted := a.admitLocked(more + spare)
		if !admitted {
			a.wanted = more + spare
			b.mu.Unlock()
			return false
		}
	}
	a.sizes[kind] += more
	a.addLocked(more)
	var victims []victim
	if more > 0 {
		victims = b.shedLocked()
	}
	b.mu.Unlock()
	closeAll(victims)
	return true
}

// admitLocked reports whether the pool has room, or else the client may overdraw it.
func (a *account) admitLocked(more int64) bool {
	b := a.budget
	if a.removed.Load() {
		return false
	}
	if !b.exceeds(more, b.pool()) {
		return true
	}
	if b.overdrawn == nil {
		b.overdrawn = a
	}
	return b.overdrawn == a
}

// mayHoldMore is admitLocked for output that has been charged.
func (a *account) mayHoldMore() bool {
	b := a.budget
	if !b.exceeds(0, b.pool()) {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return a.admitLocked(0)
}

func (a *account) addLocked(more int64) {
	if a.removed.Load() {
		return
	}
	b := a.budget
	a.held += more
	b.used.Add(more)
	if a.held == 0 {
		delete(b.holders, a)
	} else {
		b.holders[a] = true
	}
	if more < 0 {
		b.wakeLocked()
	}
}

// transientLocked returns what the client would free by reading its output and completing its requests.
func (a *account) transientLocked() int64 { return a.held - a.sizes[registeredNames] }

// endOverdraft lets another client overdraw, if this one has no more need to.
func (a *account) endOverdraft() {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overdrawn != a {
		return
	}
	fitsPool := !b.exceeds(0, b.pool()) && a.sizes[requestBuffer] <= noWaitSize // a large request needs its spare bytes
	if fitsPool || a.transientLocked() <= maxIdleSize {
		b.overdrawn = nil
		b.endedOverdrafts++
		b.wakeLocked()
	}
}

// await returns when what reserve has refused may be asked for again. It returns false if ctx ends first.
func (a *account) await(ctx context.Context) bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiters++
	defer func() { b.waiters-- }()
	turns := b.endedOverdrafts
	for ctx.Err() == nil && !a.removed.Load() {
		if b.endedOverdrafts != turns || b.overdrawn == nil || !b.exceeds(a.wanted, b.pool()) {
			return true
		}
		if b.freed == nil {
			b.freed = make(chan struct{})
		}
		freed := b.freed
		b.mu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
		}
		b.mu.Lock()
	}
	return false
}

// blocksOthers reports whether clients wait for memory of which this one holds much.
func (a *account) blocksOthers() bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiters > 0 && (b.overdrawn == a || a.transientLocked() > maxIdleSize)
}

// remove closes the account of a client that has ended.
func (a *account) remove() {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.removeLocked()
}

func (a *account) removeLocked() {
	a.addLocked(-a.held)
	a.removed.Store(true)
	if b := a.budget; b.overdrawn == a {
		b.overdrawn = nil
		b.endedOverdrafts++
		b.wakeLocked()
	}
}

// A victim is a client that is to be closed, with what it held.
type victim struct {
	*account
	bytes int64
}

// shedLocked removes the largest accounts until the rest is below the ceiling.
func (b *bufferBudget) shedLocked() (victims []victim) {
	for b.exceeds(0, b.ceiling()) {
		var largest *account
		var oversized int64
		for a := range b.holders {
			oversized += a.oversized()
			if largest == nil || a.held > largest.held {
				largest = a
			}
		}
		if !b.exceeds(-min(oversized, b.extra()), b.ceiling()) {
			break
		}
		victims = append(victims, victim{largest, largest.held})
		largest.removeLocked()
	}
	return victims
}

func closeAll(victims []victim) {
	for _, v := range victims {
		v.close(v.bytes)
	}
}
