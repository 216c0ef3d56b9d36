// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"encoding/json"
	"net"
	"slices"
	"strconv"

	"lateral/internal/base/coherence"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/restore"
)

// An import that keeps other keys runs while clients write to the target. It spares every key that a client has
// written since the import began, and recognizes such a key by its version (LATERAL.CHANGED):
//
//	began                     beforeLoad          afterLoad
//	──┼───── a client's ───────────┼── the load's ────┼── a client's, unless listed in own ──▶ versions

// sparedKeys records what is needed to tell the import's writes from those of clients.
type sparedKeys struct {
	began, beforeLoad, afterLoad map[string]uint64 // by region

	own    map[uint64]uint64 // the versions of the keys that the import has written since the load, by dbKey.hash
	spared map[dbKey]bool
}

// beginSparing must be called before the source is read.
func (j *importJob) beginSparing() (err error) {
	if !j.config.IsMerge() {
		return nil
	}
	j.sparing = &sparedKeys{began: j.config.Start, own: map[uint64]uint64{}, spared: map[dbKey]bool{}}
	if j.sparing.began == nil {
		j.sparing.began, err = j.target.markStart()
	}
	return err
}

// A Start is the moment from which a merge keeps the writes and removals of clients. It has a version for each region.
type Start map[string]uint64

// MarkStart begins a merge on the connection that will be its Config.Target, and returns its Config.Start. It is for
// callers that need time to prepare the file.
func MarkStart(conn net.Conn) (Start, error) { return newTarget(conn).markStart() }

func (t *target) markStart() (start Start, err error) {
	reply, err := t.do("LATERAL.IMPORT", "VERSIONS")
	if err == nil {
		err = json.Unmarshal([]byte(reply.Text), &start)
	}
	return start, err
}

// noteLoad records the result of loading the snapshot. s may be nil.
func (s *sparedKeys) noteLoad(status *restore.Status) {
	if s != nil {
		s.beforeLoad, s.afterLoad = status.VersionsBefore, status.Versions
	}
}

// versionIn parses a reply to LATERAL.CHANGED. It returns 0 for a missing key.
func versionIn(reply respclient.Reply) uint64 {
	version, _ := strconv.ParseUint(reply.Text, 16, 64)
	return version
}

// isClients reports whether a client has given a key the version that it has on the target.
func (f *streamApplier) isClients(p dbKey, version uint64) bool {
	s := f.sparing
	region, _ := f.target.regionOf(p)
	isLoaded := version > s.beforeLoad[region] && version <= s.afterLoad[region]
	return version > s.began[region] && !isLoaded && version > s.own[p.hash()]
}

func (f *streamApplier) spare(p dbKey) {
	if f.sparing.spared[p] {
		return
	}
	f.sparing.spared[p] = true
	f.deadlines.forget(p)
	f.result.Skipped++
}

// send applies a batch to the target, and records the outcomes in its units.
func (f *streamApplier) send(batch []sentUnit) error {
	if f.sparing == nil {
		return f.target.run(batch)
	}
	// One transaction for the whole batch is fastest. It fails if a client writes one of the keys at that
	// moment, or if the target refuses one of the commands.
	if len(batch) > 1 {
		if done, err := f.sendUnlessWritten(batch); done || err != nil {
			return err
		}
	}
	// A key that changes during every attempt is in use, even if it is missing whenever it is checked.
	const maxAttempts = 10
	for i := range batch {
		for attempt, done := 1, false; !done; attempt++ {
			var err error
			if done, err = f.sendUnlessWritten(batch[i : i+1]); err != nil {
				return err
			}
			if !done && attempt == maxAttempts {
				for _, p := range keysOf(batch[i : i+1]) {
					f.spare(p)
				}
			}
		}
	}
	return nil
}

// keysOf returns the distinct keys of the units that are not skipped.
func keysOf(batch []sentUnit) (keys []dbKey) {
	seen := map[dbKey]bool{}
	for _, u := range batch {
		for _, w := range u.writes {
			for _, p := range w.keys {
				if !u.skipped && !seen[p] {
					seen[p] = true
					keys = append(keys, p)
				}
			}
		}
	}
	return keys
}

// watch spares the keys of a batch that clients have written, and skips the units that use such a key. It watches
// the other keys, so that the next transaction fails if a client writes one.
func (f *streamApplier) watch(batch []sentUnit) error {
	keys := slices.DeleteFunc(keysOf(batch), func(p dbKey) bool { return f.sparing.spared[p] })
	line := pipeline{target: f.target}
	line.add("UNWATCH")
	probes := make([]int, len(keys))
	for i, p := range keys {
		line.addIn(p.database, "WATCH", p.key)
		probes[i] = line.add("LATERAL.CHANGED", p.key)
	}
	replies, err := line.run()
	if err != nil {
		return err
	}
	if err := (respclient.Reply{Items: replies}).Err(); err != nil {
		return serviceError(err)
	}
	for i, p := range keys {
		if f.isClients(p, versionIn(replies[probes[i]])) {
			f.spare(p)
		}
	}
	for i := range batch {
		batch[i].skipped = batch[i].skipped || slices.ContainsFunc(keysOf(batch[i:i+1]), func(p dbKey) bool { return f.sparing.spared[p] })
	}
	return nil
}

// sendUnlessWritten runs the units that use no spared key in one transaction. It returns false if nothing has been
// run, and another attempt is needed.
func (f *streamApplier) sendUnlessWritten(batch []sentUnit) (done bool, err error) {
	if err := f.watch(batch); err != nil {
		return false, err
	}
	t := f.target
	line := pipeline{target: t}
	first := line.add("MULTI") + 1
	spans := make([][2]int, len(batch))
	for i, u := range batch {
		if !u.skipped {
			spans[i] = line.addUnit(&sentUnit{writes: u.writes})
		}
	}
	// Read the new versions within the transaction, so that no client's write can come between. Only a
	// database knows them at that point.
	keys := keysOf(batch)
	probes := make([]int, len(keys))
	addProbes := func(ofDatabases bool) {
		for i, p := range keys {
			region, _ := t.regionOf(p)
			if ofDatabases == (coherence.Mode(t.layout.Regions[region].Mode).IsDatabase()) {
				probes[i] = line.addIn(p.database, "LATERAL.CHANGED", p.key)
			}
		}
	}
	addProbes(true)
	exec := line.add("EXEC")
	t.changed, t.selected = true, -1 // if the transaction is rejected, its SELECT has no effect
	addProbes(false)
	replies, err := line.run()
	switch {
	case err != nil:
		return false, err
	case replies[exec].Null():
		return len(keys) == 0, nil
	case len(replies[exec].Items) != exec-first && len(batch) > 1:
		return false, nil
	case len(replies[exec].Items) != exec-first:
		batch[0].noteReplies(replies[:exec+1])
		return true, nil
	}
	copy(replies[first:], replies[exec].Items)
	for i := range batch {
		batch[i].noteReplies(replies[spans[i][0]:spans[i][1]])
	}
	for i, p := range keys {
		if version := versionIn(replies[probes[i]]); version != 0 {
			f.sparing.own[p.hash()] = version
		} else {
			delete(f.sparing.own, p.hash())
		}
	}
	return true, nil
}

// keepIfWritten spares a key if a client has written it. It returns the restore.Options.KeepAfter with which a
// load of that key also spares it after a later write.
func (f *streamApplier) keepIfWritten(p dbKey) (map[string]uint64, error) {
	line := pipeline{target: f.target}
	probe := line.addIn(p.database, "LATERAL.CHANGED", p.key)
	replies, err := line.run()
	if err != nil {
		return nil, err
	}
	version := versionIn(replies[probe])
	if f.isClients(p, version) {
		f.spare(p)
	}
	region, _ := f.target.regionOf(p)
	return map[string]uint64{region: version}, nil
}

// noteLargeKey records the result of loading a single key.
func (f *streamApplier) noteLargeKey(p dbKey, status *restore.Status) {
	if status.Kept > 0 {
		f.spare(p)
	}
	region, _ := f.target.regionOf(p)
	f.sparing.own[p.hash()] = status.Versions[region]
}
