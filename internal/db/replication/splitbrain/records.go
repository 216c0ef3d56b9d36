// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

// maxRecords is how many records are kept. The latest listedRecords of them are listed even after
// they have been acknowledged.
const maxRecords, listedRecords = 64, 8

// A Record describes a split brain in the form that hosts store and exchange. Its With field is the
// name of the winner.
type Record struct {
	ID       string `json:"id"`
	Revision int    `json:"revision"` // incremented by the loser with each change
	cache.Partition
}

// AddCollision counts a key that both sides have written.
func (r *Record) AddCollision(key string) {
	r.Collisions = min(r.Collisions+1, cache.MaxPartitionCollisions)
	if i, found := slices.BinarySearch(r.Keys, key); !found {
		r.Keys = slices.Insert(r.Keys, i, key)
		r.Keys = r.Keys[:min(len(r.Keys), cache.MaxPartitionKeys)]
	}
}

// Records holds the records of the latest split brains. After Open, its methods may be called
// concurrently.
type Records struct {
	fs     vfs.FS
	path   string // "" if the records are not stored on disk
	report func(cache.Partition)

	saving chan struct{}            // a semaphore of size 1, held from a change until it is on disk
	all    atomic.Pointer[[]Record] // oldest first; never modified in place
}

// Open reads the records from path, if the file exists. report is called for each split brain that
// this host learns of afterwards.
func (rs *Records) Open(fsys vfs.FS, path string, report func(cache.Partition)) error {
	rs.fs, rs.path, rs.report = fsys, path, report
	rs.saving = make(chan struct{}, 1)
	all := new([]Record)
	rs.all.Store(all)
	if path == "" {
		return nil
	}
	content, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(content, all)
}

// List returns the split brains from the point of view of the given host. On the winner, With is
// the name of the loser.
func (rs *Records) List(host string) (list []cache.Partition) {
	all := *rs.all.Load()
	for i, r := range all {
		if r.Acknowledged && i < len(all)-listedRecords {
			continue
		}
		if r.With == host {
			r.With = r.Loser
		}
		r.Keys, r.Files = slices.Clone(r.Keys), slices.Clone(r.Files)
		list = append(list, r.Partition)
	}
	return list
}

// Add merges records into the known ones, and saves the result. After an error, the changes are
// only in memory.
func (rs *Records) Add(records ...Record) error {
	rs.saving <- struct{}{}
	defer func() { <-rs.saving }()
	before := *rs.all.Load()
	all := slices.Clone(before)
	for _, r := range records {
		i := slices.IndexFunc(all, func(known Record) bool { return known.ID == r.ID })
		if i < 0 {
			i, all = len(all), append(all, r)
			rs.report(r.Partition)
		}
		// The higher revision wins, but an acknowledgement from either side is kept.
		acknowledged := all[i].Acknowledged || r.Acknowledged
		if r.Revision > all[i].Revision {
			all[i] = r
		}
		all[i].Acknowledged = acknowledged
	}
	all = latest(all)
	if slices.EqualFunc(before, all, sameState) {
		return nil
	}
	rs.all.Store(&all)
	if rs.path == "" {
		return nil
	}
	content, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(rs.fs, rs.path, content)
}

func sameState(a, b Record) bool {
	return a.ID == b.ID && a.Revision == b.Revision && a.Acknowledged == b.Acknowledged
}

func latest(all []Record) []Record {
	slices.SortFunc(all, func(a, b Record) int { return cmp.Or(a.Ended.Compare(b.Ended), cmp.Compare(a.ID, b.ID)) })
	return all[max(len(all)-maxRecords, 0):]
}

// Acknowledge marks all records as acknowledged, which clears their alerts. It returns the split
// brains that were not acknowledged before.
func (rs *Records) Acknowledge() (ended []cache.Partition, err error) {
	var changed []Record
	for _, r := range *rs.all.Load() {
		if !r.Acknowledged {
			r.Acknowledged = true
			changed, ended = append(changed, r), append(ended, r.Partition)
		}
	}
	return ended, rs.Add(changed...)
}

// A message carries one record to a peer. It shares a request channel with the metrics history.
type message struct {
	SplitBrain Record `json:"fork"`
}

// IsMessage reports whether a request is a message that should be passed to Receive.
func IsMessage(request []byte) bool { return bytes.HasPrefix(request, []byte(`{"fork":`)) }

// Receive adds the record in a peer's message.
func (rs *Records) Receive(request []byte) error {
	var m message
	if err := json.Unmarshal(request, &m); err != nil {
		return err
	}
	return rs.Add(m.SplitBrain)
}

// A Peer sends a request to another node.
type Peer func(ctx context.Context, request []byte) ([]byte, error)

const spreadEvery, sendTimeout = time.Second, 2 * time.Second

// Spread periodically sends the records to each linked peer that does not have their latest state,
// until ctx is done. peers returns the linked peers by process ID.
func (rs *Records) Spread(ctx context.Context, peers func() map[string]Peer) {
	sent := map[string]*[]Record{}
	sleep.Every(ctx, spreadEvery, func() {
		all := rs.all.Load()
		if len(*all) == 0 {
			return
		}
		linked := peers()
		maps.DeleteFunc(sent, func(process string, got *[]Record) bool { return linked[process] == nil || got != all })
		for _, process := range slices.Sorted(maps.Keys(linked)) {
			if sent[process] != nil {
				continue
			}
			if err := send(ctx, linked[process], *all); err == nil {
				sent[process] = all
			}
		}
	})
}

func send(ctx context.Context, to Peer, records []Record) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	for _, r := range records {
		request, err := json.Marshal(message{r})
		if err == nil {
			_, err = to(ctx, request)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
