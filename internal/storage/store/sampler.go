// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Limits of the keys that a keySample holds.
const (
	maxSampled      = 4096
	maxSampledBytes = 256 << 10
)

// A keySample keeps a uniform random sample of the keys passed to note. Whenever it fills up, it
// drops half of the keys and halves its sampling rate, so its cost barely grows with the load.
type keySample struct {
	mask atomic.Uint32 // one key in mask+1 is kept

	mu    sync.Mutex // guards the fields below
	keys  []string
	bytes int
}

func (s *keySample) note(key string) {
	if rand.Uint32()&s.mask.Load() != 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = append(s.keys, strings.Clone(key))
	s.bytes += len(key)
	if len(s.keys) < maxSampled && s.bytes < maxSampledBytes {
		return
	}
	s.mask.Store(s.mask.Load()<<1 | 1)
	s.keys = slices.DeleteFunc(s.keys, func(k string) bool {
		drop := rand.Uint32()&1 == 0
		if drop {
			s.bytes -= len(k)
		}
		return drop
	})
}

// A Sampler samples the keys of reads or writes. The zero value is idle, and an idle Sampler costs
// one atomic load per access.
type Sampler struct {
	current atomic.Pointer[keySample] // nil unless a sample is being taken
}

// Start begins sampling. The returned stop function ends it, and returns the sampled keys and the
// number of accesses that each key represents. Calling Start again ends the previous sample.
func (s *Sampler) Start() (stop func() (keys []string, weight int)) {
	sample := new(keySample)
	s.current.Store(sample)
	return func() ([]string, int) {
		s.current.CompareAndSwap(sample, nil)
		sample.mu.Lock()
		defer sample.mu.Unlock()
		return slices.Clone(sample.keys), int(sample.mask.Load()) + 1
	}
}

func (s *Sampler) active() bool { return s.current.Load() != nil }

// Sampler returns the sampler for the table's reads.
func (t *Table) Sampler() *Sampler { return &t.sampler }

// WriteSampler returns the sampler for the puts and removals that this node performs.
func (t *Table) WriteSampler() *Sampler { return &t.writeSampler }

// Note records an access to key if a sample is being taken. It does not retain key's memory.
func (s *Sampler) Note(key string) {
	if current := s.current.Load(); current != nil {
		current.note(key)
	}
}
