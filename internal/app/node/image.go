// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"strings"

	"lateral/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/disk"
	"lateral/internal/storage/store"
)

// An Image is what a region held at one moment, in memory and on disks. It is a backup.Image.
type Image interface {
	Take()
	Detach() error
	Each(now int64, yield func(*cache.Element) bool) error
	Close()
}

type memoryImage struct {
	engine *memoryEngine
	memory *store.Image
	spool  *spool
	disks  []*disk.Image

	needsAll bool // it is of no use without the keys of a backing tier
	lacksAny bool // there was one with keys of its own at the moment
}

// NewImage waits until the region is loaded.
func (m *memoryEngine) NewImage(ctx context.Context) (_ Image, caveat string, err error) {
	if err := m.n.awaitLoaded(ctx, m); err != nil {
		return nil, "", err
	}
	if b := m.backing.Load(); b != nil && b.stage != backing.Copying {
		image, err := b.NewImage(ctx, m.newTierSpool())
		if err != nil {
			return nil, "", err
		}
		return image, "", nil
	}
	status := m.Status()
	switch {
	case status.Incomplete != "":
		caveat = "may lack keys: " + status.Incomplete
	case len(m.tiers) > 0:
		caveat = "has a remote tier; keys that are only there are left out"
	case m.Mode().Invalidated():
		caveat = "is invalidated; keys that only other nodes hold are left out"
	}
	image := m.newImage()
	image.needsAll = true
	return image, caveat, nil
}

// A tierSpool is a backing.Spool.
type tierSpool struct{ *spool }

func (m *memoryEngine) newTierSpool() tierSpool {
	s := newSpool(m.n.stateDir, m.n.MaxMemory(), m.n.limiter.budget)
	s.longest = 2 * cache.MaxValue // memory shares no value with it, and has no room for them all
	return tierSpool{s}
}

func (s tierSpool) Each(yield func(*cache.Element) bool) error { return s.each(yield) }
func (s tierSpool) Close()                                     { s.close() }

func (m *memoryEngine) newImage() *memoryImage {
	to := newSpool(m.n.stateDir, m.n.MaxMemory(), m.n.limiter.budget)
	return &memoryImage{engine: m, memory: m.Region.NewImage(to), spool: to}
}

// Take has the disks at the same moment as memory: an element that moved in between could be in neither.
func (i *memoryImage) Take() {
	_, i.lacksAny = BackingView{i.engine}.State()
	i.memory.Take(func() {
		for _, d := range i.engine.disks {
			i.disks = append(i.disks, d.Image())
		}
	})
}

func (i *memoryImage) Detach() (err error) {
	if i.needsAll && i.lacksAny {
		return errTierChanged
	}
	for _, d := range i.disks {
		err = errors.Join(err, d.Detach())
	}
	return errors.Join(err, i.memory.Copy())
}

func (i *memoryImage) Each(now int64, yield func(*cache.Element) bool) error {
	earlier := map[string]bool{} // the keys of memory and of the disks before the current one
	more := true
	visit := func(hides bool) func(*cache.Element) bool {
		return func(e *cache.Element) bool {
			if earlier[e.Key] {
				return true
			}
			if hides {
				earlier[strings.Clone(e.Key)] = true
			}
			more = !livesAt(e, now) || yield(e)
			return more
		}
	}
	if err := i.spool.each(visit(len(i.disks) > 0)); err != nil {
		return err
	}
	for n := 0; n < len(i.disks) && more; n++ {
		if err := i.disks[n].Each(now, visit(n+1 < len(i.disks))); err != nil {
			return err
		}
	}
	return nil
}

func livesAt(e *cache.Element, now int64) bool {
	return e.State == cache.Live && !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now)
}

func (i *memoryImage) Close() {
	i.memory.Close()
	i.spool.close()
	for _, d := range i.disks {
		d.Close()
	}
}
