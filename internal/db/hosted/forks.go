// SPDX-License-Identifier: Apache-2.0

package hosted

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/order"
	"lateral/internal/db/order/fork"
	"lateral/internal/storage/images"
)

// forks is the wiring of package fork.
type forks struct {
	Records    fork.Records
	Incomplete atomic.Bool                 // the copy has lost keys at the start, and has not been refilled since
	pending    atomic.Pointer[lostHistory] // from SetAside until settleFork has ended
}

type lostHistory struct {
	*fork.Loss
	record fork.Record
	revoke bool
}

func (c *Set) OpenForks(report func(cache.Partition)) {
	path := ""
	if c.Process.DataLock != nil {
		path = filepath.Join(c.Process.DataDir(), "partitions.json")
	}
	if err := c.Forks.Records.Open(c.Process.FS, path, report); err != nil {
		c.Process.Log.Warn("cannot read the record of earlier partitions", "file", path, "error", err)
	}
}

// forkImages returns the ordered regions as they are at a time, until release.
func (c *Set) forkImages(now int64) (regions []fork.Region, release func(), err error) {
	var images []images.Image
	for _, m := range c.Owner.Databases() {
		image := m.Mirror.OwnImage()
		image.Take()
		images, err = append(images, image), errors.Join(err, image.Detach())
		regions = append(regions, fork.Region{Name: m.Keys.Name, Database: c.DatabaseOf(m.Keys.Name), Partial: m.HasRemotes || m.Backing() != nil,
			Each: func(yield func(*cache.Element) bool) error { return image.Each(now, yield) }})
	}
	return regions, func() {
		for _, image := range images {
			image.Close()
		}
	}, err
}

func (c *Set) DatabaseOf(region string) int {
	database := fork.NoDatabase
	number, numbered := strings.CutPrefix(region, ccf.DatabasePrefix)
	if index, err := strconv.ParseUint(number, 10, 16); numbered && err == nil {
		database = int(index)
	}
	for _, d := range c.Process.CCF.Databases {
		if d.Region != region {
			continue
		}
		if index, err := strconv.Atoi(d.Name); err == nil {
			return index
		}
		database = 0 // a prefix, which applies in every database
	}
	return database
}

// SetAside saves what this host has changed in a history that it is about to give up.
func (c *Set) SetAside(f order.Fork) error {
	now := c.Process.Now()
	regions, release, err := c.forkImages(now)
	defer release()
	if err != nil {
		return err
	}
	loss, err := fork.Measure(regions, f.Time, now)
	if err != nil {
		return err
	}
	if loss.Changed == 0 && !f.Revoke {
		return nil
	}
	p := cache.Partition{With: f.With, Loser: c.Process.Host + "/" + c.Process.Service, Ended: time.UnixMilli(now).UTC(), Changed: loss.Changed}
	p.Began = p.Ended
	if f.Time != 0 {
		p.Began = time.UnixMilli(min(cache.Stamp{Time: f.Time}.UnixMilli(), now)).UTC()
	}
	// The same history gets the same name, should a restart interrupt its refill.
	id := fmt.Sprintf("%016x", xxh3.HashString(fmt.Sprint(p.Loser, loss.Since, loss.Newest)))
	p.Files, err = c.saveLoss(loss, id, regions)
	if err != nil {
		return fmt.Errorf("what this host has written apart from %s cannot be saved: %w", f.With, err)
	}
	record := fork.Record{ID: id, Partition: p}
	c.Forks.pending.Store(&lostHistory{loss, record, f.Revoke && !c.Forks.Incomplete.Load()})
	c.recordFork(record)
	return nil
}

func (c *Set) saveLoss(loss *fork.Loss, id string, regions []fork.Region) (files []string, err error) {
	if c.Process.DataLock == nil { // it was told to keep no data on disk
		return nil, nil
	}
	return loss.Save(c.Process.FS, filepath.Join(c.Process.DataDir(), "partition-"+id), regions, c.Process.Ahead())
}

func (c *Set) recordFork(r fork.Record) {
	if err := c.Forks.Records.Add(r); err != nil {
		c.Process.Log.Warn("cannot keep the record of a partition on disk", "error", err)
	}
}

// settleFork follows a refill. It compares the history that was given up with the copy, and repeats its log-outs.
func (c *Set) settleFork(ctx context.Context) {
	c.Forks.Incomplete.Store(false)
	lost := c.Forks.pending.Load()
	if lost == nil {
		return
	}
	const attempts = 5 // a request is in doubt if the primary changes
	err := c.compareFork(ctx, lost)
	for i := 1; i < attempts && err != nil && ctx.Err() == nil; i++ {
		sleep.For(ctx, time.Second)
		err = c.compareFork(ctx, lost)
	}
	if ctx.Err() != nil {
		return // the next refill goes on with it
	}
	if err != nil {
		c.Process.Log.Error("keys that this host has deleted during the partition may be back", "error", err)
	}
	c.Forks.pending.CompareAndSwap(lost, nil)
}

func (c *Set) compareFork(ctx context.Context, lost *lostHistory) error {
	regions, release, err := c.forkImages(c.Process.Now())
	defer release()
	if err != nil {
		return err
	}
	record := lost.record
	record.Revision++
	ask := func(request []byte) ([]byte, error) { return c.Order.Calls.Do(ctx, order.Revocations, request) }
	for _, r := range regions {
		deleted, err := lost.Compare(r, func(key string) { record.AddCollision(r.Name + " " + c.Owner.Redact(key)) })
		revoked := 0
		if err == nil && lost.revoke {
			revoked, err = lost.Revoke(r.Name, deleted, ask)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(r.Name), err)
		}
		record.Revoked += revoked
	}
	c.recordFork(record)
	return nil
}

// ServeRevocation is the order.Handler of the requests of settleFork.
func (c *Set) ServeRevocation(r *order.Request) {
	r.Answer(fork.Serve(r.Payload, func(cmd cache.Command) (cache.Reply, error) {
		m := c.Owner.Database(cmd.Region)
		if m == nil {
			return cache.Reply{}, nil
		}
		return m.Mirror.Execute(c.Process.Life, cmd, false)
	}))
}
