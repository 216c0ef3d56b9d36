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
	"lateral/internal/base/role"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/order"
	"lateral/internal/db/order/fork"
	"lateral/internal/regions/merge"
)

// forks is the wiring of package fork.
type forks struct {
	records    fork.Records
	incomplete atomic.Bool                 // the copy has lost keys at the start, and has not been refilled since
	pending    atomic.Pointer[lostHistory] // from setAside until settleFork has ended
}

type lostHistory struct {
	*fork.Loss
	record fork.Record
	revoke bool
}

func (n *Node) openForks() {
	path := ""
	if n.dataLock != nil {
		path = filepath.Join(n.dataDir(), "partitions.json")
	}
	if err := n.forks.records.Open(n.fs, path, n.reportFork); err != nil {
		n.log.Warn("cannot read the record of earlier partitions", "file", path, "error", err)
	}
}

func (n *Node) reportFork(p cache.Partition) {
	if p.Acknowledged {
		return
	}
	n.log.Warn("two histories have met, and one was given up", "kept", p.With, "given_up", p.Loser, "changed_keys", p.Changed, "files", strings.Join(p.Files, ", "))
	if monitor := n.recording.monitor.Load(); monitor != nil {
		monitor.Partition(p)
	}
}

// Acknowledge ends the alerts about partitions, and about a loss in the tier. See package lateral.
func (n *Node) Acknowledge() ([]cache.Partition, error) {
	ended, err := n.forks.records.Acknowledge()
	return ended, errors.Join(err, n.setTierLoss(n.life, ""))
}

// forkImages returns the ordered regions as they are at a time, until release.
func (n *Node) forkImages(now int64) (regions []fork.Region, release func(), err error) {
	var images []*memoryImage
	for _, m := range n.regions.memories() {
		if m.order == nil {
			continue
		}
		image := m.newImage()
		image.Take()
		images, err = append(images, image), errors.Join(err, image.Detach())
		regions = append(regions, fork.Region{Name: m.Name(), Database: n.databaseOf(m.Name()), Partial: len(m.tiers) > 0 || m.Backing() != nil,
			Each: func(yield func(*cache.Element) bool) error { return image.Each(now, yield) }})
	}
	return regions, func() {
		for _, image := range images {
			image.Close()
		}
	}, err
}

func (n *Node) databaseOf(region string) int {
	database := fork.NoDatabase
	number, numbered := strings.CutPrefix(region, ccf.DatabasePrefix)
	if index, err := strconv.ParseUint(number, 10, 16); numbered && err == nil {
		database = int(index)
	}
	for _, d := range n.ccf.Databases {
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

// setAside saves what this host has changed in a history that it is about to give up.
func (n *Node) setAside(f order.Fork) error {
	now := n.now()
	regions, release, err := n.forkImages(now)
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
	p := cache.Partition{With: f.With, Loser: n.host + "/" + n.service, Ended: time.UnixMilli(now).UTC(), Changed: loss.Changed}
	p.Began = p.Ended
	if f.Time != 0 {
		p.Began = time.UnixMilli(min(cache.Stamp{Time: f.Time}.UnixMilli(), now)).UTC()
	}
	// The same history gets the same name, should a restart interrupt its refill.
	id := fmt.Sprintf("%016x", xxh3.HashString(fmt.Sprint(p.Loser, loss.Since, loss.Newest)))
	p.Files, err = n.saveLoss(loss, id, regions)
	if err != nil {
		return fmt.Errorf("what this host has written apart from %s cannot be saved: %w", f.With, err)
	}
	record := fork.Record{ID: id, Partition: p}
	n.forks.pending.Store(&lostHistory{loss, record, f.Revoke && !n.forks.incomplete.Load()})
	n.recordFork(record)
	return nil
}

func (n *Node) saveLoss(loss *fork.Loss, id string, regions []fork.Region) (files []string, err error) {
	if n.dataLock == nil { // it was told to keep no data on disk
		return nil, nil
	}
	return loss.Save(n.fs, filepath.Join(n.dataDir(), "partition-"+id), regions, n.Ahead())
}

func (n *Node) recordFork(r fork.Record) {
	if err := n.forks.records.Add(r); err != nil {
		n.log.Warn("cannot keep the record of a partition on disk", "error", err)
	}
}

// settleFork follows a refill. It compares the history that was given up with the copy, and repeats its log-outs.
func (n *Node) settleFork(ctx context.Context) {
	n.forks.incomplete.Store(false)
	lost := n.forks.pending.Load()
	if lost == nil {
		return
	}
	const attempts = 5 // a request is in doubt if the primary changes
	err := n.compareFork(ctx, lost)
	for i := 1; i < attempts && err != nil && ctx.Err() == nil; i++ {
		sleep.For(ctx, time.Second)
		err = n.compareFork(ctx, lost)
	}
	if ctx.Err() != nil {
		return // the next refill goes on with it
	}
	if err != nil {
		n.log.Error("keys that this host has deleted during the partition may be back", "error", err)
	}
	n.forks.pending.CompareAndSwap(lost, nil)
}

func (n *Node) compareFork(ctx context.Context, lost *lostHistory) error {
	regions, release, err := n.forkImages(n.now())
	defer release()
	if err != nil {
		return err
	}
	record := lost.record
	record.Revision++
	ask := func(request []byte) ([]byte, error) { return n.Order().Calls.Do(ctx, order.Revocations, request) }
	for _, r := range regions {
		deleted, err := lost.Compare(r, func(key string) { record.AddCollision(r.Name + " " + merge.Redacted(key)) })
		revoked := 0
		if err == nil && lost.revoke {
			revoked, err = lost.Revoke(r.Name, deleted, ask)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(r.Name), err)
		}
		record.Revoked += revoked
	}
	n.recordFork(record)
	return nil
}

// serveRevocation is the order.Handler of the requests of settleFork.
func (e *endpoint) serveRevocation(r *order.Request) {
	r.Answer(fork.Serve(r.Payload, func(c cache.Command) (cache.Reply, error) {
		m := e.orderedRegion(c.Region)
		if m == nil {
			return cache.Reply{}, nil
		}
		return m.do(e.n.life, c, false)
	}))
}

func (n *Node) spreadForks(ctx context.Context) {
	if e := n.orderedEndpoint(); e != nil {
		n.forks.records.Spread(ctx, e.linkedPeers)
	}
}

func (e *endpoint) linkedPeers() map[string]fork.Peer {
	peers := map[string]fork.Peer{}
	for _, l := range e.mesh.Vitals().Links {
		if l.Down == "" && l.Link != nil {
			peers[fmt.Sprint(l.Node)] = e.historyLink(l).Ask
		}
	}
	return peers
}

// answerPeer answers a peer's request for history, or takes its record of a partition.
func (n *Node) answerPeer(ctx context.Context, asker role.Role, request []byte) ([]byte, error) {
	if fork.IsMessage(request) {
		return nil, n.forks.records.Receive(request)
	}
	return n.recording.answer(ctx, asker, request)
}
