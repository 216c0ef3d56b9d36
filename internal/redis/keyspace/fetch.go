// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"

	"lateral/internal/redis/wire"
)

// A Fetch has the keys that the requests of a batch have missed in memory, and the pins of those that were then read from
// a backing tier. It is apart from the session, so that a forwarded request can take it out of the gate.
type Fetch struct {
	wanted []Key // they own their names
	ahead  bool  // these are only likely to be needed
	limit  int   // of the bytes of one request

	pins   []Pin
	failed map[Key]error
	kept   int // bytes of the values that were pinned for earlier requests, or ahead
	bytes  int // the same for the current request
	rounds int // calls of Run for it
}

const (
	// maxAhead bounds the keys that are read ahead, and fetchWidth those that are asked for at a time.
	maxAhead, fetchWidth = 1024, MaxSeries
	// maxKept bounds the bytes that stay pinned for further requests. These mostly find the keys in memory.
	maxKept = 1 << 20
)

// Run reads the keys that were missed, all in one round trip. The caller holds no gate.
func (f *Fetch) Run(ctx context.Context) {
	var mu sync.Mutex
	var next atomic.Int64
	read := func() {
		for i := next.Add(1) - 1; i < int64(len(f.wanted)); i = next.Add(1) - 1 {
			f.read(ctx, f.wanted[i], &mu)
		}
	}
	var readers sync.WaitGroup
	for range min(len(f.wanted), fetchWidth) - 1 {
		readers.Go(read)
	}
	read()
	readers.Wait()
	if !f.ahead {
		f.rounds++
	}
	f.wanted, f.ahead = nil, false
}

// read pins one key. mu guards the results in f.
func (f *Fetch) read(ctx context.Context, k Key, mu *sync.Mutex) {
	mu.Lock()
	full := f.bytes > f.limit
	mu.Unlock()
	pin := k.Region.backing.Pin(k.Name)
	if pin == nil {
		return
	}
	var r readResult
	if full {
		r.err = overFetchLimit(f.limit)
	} else {
		r = search(ctx, k, withoutPeers)
	}
	size := r.element.Value.Size()
	mu.Lock()
	defer mu.Unlock()
	switch {
	case r.err != nil:
		pin.Release()
		f.fail(k, r.err)
		return
	case !f.ahead:
		f.bytes += size
	case f.kept+size <= maxKept:
		f.kept += size
	default:
		pin.Release()
		return
	}
	pin.Fill(r.element, r.found)
	f.pins = append(f.pins, pin)
}

func overFetchLimit(limit int) error {
	return wire.OverLimit("what this reads from other hosts has more than %d MiB: ask for less at once", limit>>20)
}

func (f *Fetch) fail(k Key, err error) {
	if f.failed == nil {
		f.failed = map[Key]error{}
	}
	f.failed[k] = err
}

// Release ends the pins. The Fetch may be nil.
func (f *Fetch) Release() {
	if f == nil {
		return
	}
	for _, pin := range f.pins {
		pin.Release()
	}
	*f = Fetch{limit: f.limit}
}

// endRequest follows a request that has been answered.
func (f *Fetch) endRequest() {
	f.kept += f.bytes
	if f.kept > maxKept {
		f.Release()
	}
	f.bytes, f.rounds = 0, 0
}

func (s *Session) queueFetch(k Key) {
	if s.fetch == nil {
		s.fetch = &Fetch{limit: s.space.config.FetchLimit()}
	}
	s.fetch.wanted = append(s.fetch.wanted, k.Clone())
}

// SwapFetch gives a session another Fetch, and returns the one that it had. Either may be nil.
func SwapFetch(s *Session, next *Fetch) (last *Fetch) {
	last, s.fetch = s.fetch, next
	return last
}

// EndBatch releases what the requests since its last call have pinned.
func EndBatch(s *Session) { SwapFetch(s, nil).Release() }

// FetchWanted leaves the gate, and runs the session's Fetch if that has work.
func FetchWanted(s *Session) {
	if s.fetch != nil && len(s.fetch.wanted) > 0 {
		s.MayWait()
		s.fetch.Run(s.ctx)
	}
}

// MayReadAhead reports whether WantAhead can have anything to do.
func MayReadAhead(s *Session) bool {
	return s.selected.db.Base.Backed() && s.WritePermit.replicator.Acts()
}

// WantAhead is given the keys that a pipeline will read, which would otherwise wait for the tier once for each. It
// reports whether the session's Fetch has work.
func WantAhead(s *Session, keys iter.Seq[[]byte]) (wanted bool) {
	var last Key
	for key := range keys {
		k := s.Key(key)
		if k == last || !k.Region.Backed() || !s.needsFetch(k) {
			continue
		}
		s.queueFetch(k)
		s.fetch.ahead, wanted, last = true, true, k
		if len(s.fetch.wanted) == maxAhead {
			break
		}
	}
	return wanted
}
