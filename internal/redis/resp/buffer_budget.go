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
// Half of the share is a common pool. When the pool is used up, one client at a time may overdraw
// it, so that clients with half a request each cannot deadlock. Other clients wait before they grow
// a large request, transaction or reply.
//
// Messages and the replies of writes cannot wait. If they push the total more than a quarter above
// the share, the clients that hold the most memory are closed. For oversized requests and replies,
// that ceiling is raised by the working memory that is available to commands.
type bufferBudget struct {
	share atomic.Int64 // the clients' part of the memory limit, in bytes; 0 means no limit
	used  atomic.Int64 // the sum of account.held over holders; written under mu
	extra func() int64 // returns how far large buffers may exceed the ceiling; takes no lock

	mu      sync.Mutex        // guards the fields below, and the accounts; no other lock is taken under it
	holders map[*account]bool // the open accounts that hold anything
	// the one client that may currently exceed the pool; if nil, any client may become it
	overdrawn       *account
	endedOverdrafts uint64 // how often overdrawn was cleared, so that waiters notice their chance
	waiters         int
	freed           chan struct{} // closed when waiters should check again; created on demand
}

// A bufferKind identifies one of the kinds of memory that a client holds.
type bufferKind int

const (
	requestBuffer bufferKind = iota
	replyBuffer
	outputBuffer
	pushBuffer
	earlyBuffer
	queuedCommands
	// registeredNames covers subscriptions, watched keys and tracking prefixes, which a client may
	// keep indefinitely.
	registeredNames
	numBufferKinds
)

const (
	// unchargedSize is the size up to which a buffer is not charged to the budget, so that ordinary
	// requests take no lock. maxclients bounds the total of these small buffers.
	unchargedSize = 16 << 10
	// noWaitSize is the size up to which a buffer may grow without waiting for the budget.
	noWaitSize = wire.MaxKeptBuffer
	// maxIdleSize is the most memory that an idle client keeps for its next request and reply.
	maxIdleSize = 2 * wire.MaxKeptBuffer
)

// An account records how much buffer memory one client holds.
type account struct {
	budget *bufferBudget
	close  func(held int64) // disconnects the client; called at most once, without the budget's lock
	// set once the account is closed; later sizes do not count towards the budget
	removed atomic.Bool

	// sizes holds the charged bytes of each buffer. An entry is written under the budget's lock by
	// the goroutine that owns the buffer, so that goroutine may read it without the lock.
	sizes  [numBufferKinds]int64
	held   int64 // the sum of sizes
	wanted int64 // the bytes that the last refused reservation needed free in the pool
}

func (b *bufferBudget) pool() int64    { return b.share.Load() / 2 }
func (b *bufferBudget) ceiling() int64 { return b.share.Load() + b.share.Load()/4 }

// exceeds reports whether the clients' total plus addedBytes is above limit. A limit of 0 means no
// limit.
func (b *bufferBudget) exceeds(addedBytes, limit int64) bool {
	return limit > 0 && b.used.Load()+addedBytes > limit
}

// tight reports whether more than half of the pool is used, in which case idle clients should free
// their buffers.
func (b *bufferBudget) tight() bool { return b.exceeds(0, b.pool()/2) }

func (b *bufferBudget) setShare(share int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.share.Store(share)
	b.wakeLocked()
}

// reconcile closes the clients that hold the most memory, if the total is above the ceiling. It
// runs periodically, because the ceiling includes free memory, and so falls as the data grows.
func (b *bufferBudget) reconcile() {
	b.mu.Lock()
	victims := b.shedLocked()
	b.mu.Unlock()
	closeAll(victims)
}

// oversized returns the total size of the client's request, reply and message buffers if it exceeds
// a third of the budget for all clients, and otherwise 0. The caller must hold the budget's lock.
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

// charge records the size of a buffer that cannot wait for memory. It is never refused, but may
// cause clients to be closed.
func (a *account) charge(kind bufferKind, size int) {
	if size > unchargedSize || a.sizes[kind] != 0 {
		a.resize(kind, size, 0, false)
	}
}

// reserve asks to grow a buffer to size. It also requires headroom more bytes to be free in the
// pool, but does not charge them. If reserve returns false, the caller should call await and try
// again.
func (a *account) reserve(kind bufferKind, size, headroom int) (granted bool) {
	if size <= noWaitSize {
		a.charge(kind, size)
		return true
	}
	return a.resize(kind, size, int64(headroom), true)
}

// resize sets the charged size of a buffer. If mayRefuse is set and the growth is not admitted, it
// changes nothing and returns false.
func (a *account) resize(kind bufferKind, size int, headroom int64, mayRefuse bool) (granted bool) {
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
		admitted := a.admitLocked(more + headroom)
		if !admitted {
			a.wanted = more + headroom
			b.mu.Unlock()
			return false
		}
	}
	a.sizes[kind] += more
	a.addLocked(more)
	// Growth may push the total above the ceiling. Choose the clients to close under the lock, but
	// close them outside it.
	var victims []victim
	if more > 0 {
		victims = b.shedLocked()
	}
	b.mu.Unlock()
	closeAll(victims)
	return true
}

// admitLocked reports whether the account may grow by addedBytes. It may if they fit in the common
// pool. Otherwise only one client at a time may grow, and this account becomes that client if there
// is none.
func (a *account) admitLocked(addedBytes int64) bool {
	b := a.budget
	if a.removed.Load() {
		return false
	}
	if !b.exceeds(addedBytes, b.pool()) {
		return true
	}
	if b.overdrawn == nil {
		b.overdrawn = a
	}
	return b.overdrawn == a
}

// mayHoldMore reports whether the client may queue more output: either the common pool has memory
// left, or this is the one client that may exceed it.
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

// transientLocked returns the bytes that the client would free by reading its output and completing
// its requests.
func (a *account) transientLocked() int64 { return a.held - a.sizes[registeredNames] }

// endOverdraft gives up this client's exclusive right to exceed the common pool, if it no longer
// needs it, so that another client can take it.
func (a *account) endOverdraft() {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overdrawn != a {
		return
	}
	// A client with a large request keeps the right, because storing the request takes further
	// memory.
	fitsPool := !b.exceeds(0, b.pool()) && a.sizes[requestBuffer] <= noWaitSize
	if fitsPool || a.transientLocked() <= maxIdleSize {
		b.overdrawn = nil
		b.endedOverdrafts++
		b.wakeLocked()
	}
}

// await waits until a refused reservation is worth retrying. It returns false if ctx is cancelled
// or the account is closed first.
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

// blocksOthers reports whether other clients are waiting for memory that this client may be keeping
// from them: it is the one client allowed to exceed the pool, or it holds more than maxIdleSize.
func (a *account) blocksOthers() bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiters > 0 && (b.overdrawn == a || a.transientLocked() > maxIdleSize)
}

// remove closes the account of a disconnected client.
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

// A victim is the account of a client that must be closed, with the bytes that it held.
type victim struct {
	*account
	bytes int64
}

// shedLocked removes the largest accounts until the total is below the ceiling. The caller must
// close the returned clients after unlocking.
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
		// Close no client if the excess is due to very large requests or replies, and the host has
		// enough free memory for them.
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
