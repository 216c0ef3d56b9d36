// SPDX-License-Identifier: Apache-2.0

package node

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
)

// forks is the wiring of package fork.
type forks struct {
	records    fork.Records
	incomplete atomic.Bool                 // the copy has lost keys at the start, and has not been refilled since
	pending    atomic.Pointer[lostHistory] // from SetAside until settleFork has ended
}

type lostHistory struct {
	*fork.Loss
	record fork.Record
	revoke bool
}

func (c *orderedSet) openForks(report func(cache.Partition)) {
	path := ""
	if c.n.dataLock != nil {
		path = filepath.Join(c.n.dataDir(), "partitions.json")
	}
	if err := c.forks.records.Open(c.n.fs, path, report); err != nil {
		c.n.log.Warn("cannot read the record of earlier partitions", "file", path, "error", err)
	}
}

// forkImages returns the ordered regions as they are at a time, until release.
func (c *orderedSet) forkImages(now int64) (regions []fork.Region, release func(), err error) {
	var images []Image
	for _, m := range c.owner.databases() {
		image := m.mirror.ownImage()
		image.Take()
		images, err = append(images, image), errors.Join(err, image.Detach())
		regions = append(regions, fork.Region{Name: m.keys.Name, Database: c.databaseOf(m.keys.Name), Partial: m.hasRemotes || m.Backing() != nil,
			Each: func(yield func(*cache.Element) bool) error { return image.Each(now, yield) }})
	}
	return regions, func() {
		for _, image := range images {
			image.Close()
		}
	}, err
}

func (c *orderedSet) databaseOf(region string) int {
	database := fork.NoDatabase
	number, numbered := strings.CutPrefix(region, ccf.DatabasePrefix)
	if index, err := strconv.ParseUint(number, 10, 16); numbered && err == nil {
		database = int(index)
	}
	for _, d := range c.n.ccf.Databases {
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
func (c *orderedSet) SetAside(f order.Fork) error {
	now := c.n.now()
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
	p := cache.Partition{With: f.With, Loser: c.n.host + "/" + c.n.service, Ended: time.UnixMilli(now).UTC(), Changed: loss.Changed}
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
	c.forks.pending.Store(&lostHistory{loss, record, f.Revoke && !c.forks.incomplete.Load()})
	c.recordFork(record)
	return nil
}

func (c *orderedSet) saveLoss(loss *fork.Loss, id string, regions []fork.Region) (files []string, err error) {
	if c.n.dataLock == nil { // it was told to keep no data on disk
		return nil, nil
	}
	return loss.Save(c.n.fs, filepath.Join(c.n.dataDir(), "partition-"+id), regions, c.n.ahead())
}

func (c *orderedSet) recordFork(r fork.Record) {
	if err := c.forks.records.Add(r); err != nil {
		c.n.log.Warn("cannot keep the record of a partition on disk", "error", err)
	}
}

// settleFork follows a refill. It compares the history that was given up with the copy, and repeats its log-outs.
func (c *orderedSet) settleFork(ctx context.Context) {
	c.forks.incomplete.Store(false)
	lost := c.forks.pending.Load()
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
		c.n.log.Error("keys that this host has deleted during the partition may be back", "error", err)
	}
	c.forks.pending.CompareAndSwap(lost, nil)
}

func (c *orderedSet) compareFork(ctx context.Context, lost *lostHistory) error {
	regions, release, err := c.forkImages(c.n.now())
	defer release()
	if err != nil {
		return err
	}
	record := lost.record
	record.Revision++
	ask := func(request []byte) ([]byte, error) { return c.order.Calls.Do(ctx, order.Revocations, request) }
	for _, r := range regions {
		deleted, err := lost.Compare(r, func(key string) { record.AddCollision(r.Name + " " + c.owner.redact(key)) })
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

// serveRevocation is the order.Handler of the requests of settleFork.
func (c *orderedSet) serveRevocation(r *order.Request) {
	r.Answer(fork.Serve(r.Payload, func(cmd cache.Command) (cache.Reply, error) {
		m := c.owner.database(cmd.Region)
		if m == nil {
			return cache.Reply{}, nil
		}
		return m.mirror.do(c.n.life, cmd, false)
	}))
}
