// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Limits of the keys that a readSampler holds.
const (
	maxSampled      = 1024
	maxSampledBytes = 256 << 10
)

// A readSampler keeps a uniform sample of the keys that are read. Whenever it is full it
// drops half of them and halves its rate, so its cost hardly grows with the load.
type readSampler struct {
	mask atomic.Uint32 // one read in mask+1 is kept

	mu    sync.Mutex // guards the fields below
	keys  []string
	bytes int
}

func (s *readSampler) note(key string) {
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

// SampleReads samples the keys of gets until stop is called, which returns the sample and
// the number of reads that each of its keys stands for. A second call ends the first sample.
func (r *Region) SampleReads() (stop func() (keys []string, weight int)) {
	return startSample(&r.sampler)
}

// A Sampler samples the reads of elements that are held outside this package.
type Sampler struct {
	current atomic.Pointer[readSampler] // nil unless a sample is being taken
}

// Start is Region.SampleReads.
func (s *Sampler) Start() (stop func() (keys []string, weight int)) { return startSample(&s.current) }

// Note counts a read of a key, which it does not keep.
func (s *Sampler) Note(key string) {
	if current := s.current.Load(); current != nil {
		current.note(key)
	}
}

func startSample(current *atomic.Pointer[readSampler]) (stop func() (keys []string, weight int)) {
	s := new(readSampler)
	current.Store(s)
	return func() ([]string, int) {
		current.CompareAndSwap(s, nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		return slices.Clone(s.keys), int(s.mask.Load()) + 1
	}
}

// Sizes yields the key of each element in memory with the bytes of key and value. It notes
// no access. Writers of a part of the region wait meanwhile: yield must not call back.
func (r *Region) Sizes(yield func(key string, bytes int) bool) {
	r.mem.each(func(rec record) bool { return !isLive(rec.State) || yield(rec.Key, len(rec.Key)+rec.Value.Size()) })
}
