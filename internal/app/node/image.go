// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"strings"

	"lateral/cache"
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
}

// NewImage waits until the region is loaded.
func (m *memoryEngine) NewImage(ctx context.Context) (_ Image, caveat string, err error) {
	if err := m.n.awaitLoaded(ctx, m); err != nil {
		return nil, "", err
	}
	status := m.Status()
	switch {
	case status.Incomplete != "":
		caveat = "may lack keys: " + status.Incomplete
	case len(status.Remotes) > 0:
		caveat = "has a remote tier; keys that are only there are left out"
	case m.Mode().Invalidated():
		caveat = "is invalidated; keys that only other nodes hold are left out"
	}
	return m.newImage(), caveat, nil
}

func (m *memoryEngine) newImage() *memoryImage {
	to := newSpool(m.n.stateDir, m.n.MaxMemory(), m.n.limiter.budget)
	return &memoryImage{engine: m, memory: m.Region.NewImage(to), spool: to}
}

// Take has the disks at the same moment as memory: an element that moved in between could be in neither.
func (i *memoryImage) Take() {
	i.memory.Take(func() {
		for _, d := range i.engine.disks {
			i.disks = append(i.disks, d.Image())
		}
	})
}

func (i *memoryImage) Detach() (err error) {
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
