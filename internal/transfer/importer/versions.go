// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"

	"lateral/internal/transfer/respclient"
)

// versions records the version of each key as the import last wrote it, in the hexadecimal format
// of LATERAL.CHANGED. A key with a later version on the target has been changed by an application.
type versions struct {
	loaded map[string]string // by region: an upper bound for the versions of the snapshot's keys
	keys   map[uint64]string // keys written since the snapshot, by dbKey.hash
}

func newVersions(loaded map[string]uint64) versions {
	v := versions{loaded: map[string]string{}, keys: map[uint64]string{}}
	for region, time := range loaded {
		v.loaded[region] = fmt.Sprintf("%016x", time)
	}
	return v
}

func (f *streamApplier) versionOf(p dbKey) string {
	region, _ := f.target.regionOf(p)
	return max(f.versions.keys[p.hash()], f.versions.loaded[region])
}

// A versionProbe holds a key's version (the reply to LATERAL.CHANGED) before and after a command or
// transaction. If the command replaces the key, the earlier version is not requested, and stays
// null.
type versionProbe struct {
	dbKey
	replaced      bool
	before, after respclient.Reply
}

// replaces reports whether the write completely overwrites or removes its keys, including their
// TTLs.
func (s *sentWrite) replaces() bool {
	return s.guardScript == nil && s.name != "HDEL" && s.ignoresOldValue()
}

// probesOf returns one versionProbe for each distinct key of the writes.
func (t *target) probesOf(writes []sentWrite) (probes []versionProbe) {
	seen := map[dbKey]bool{}
	for i := range writes {
		for _, p := range writes[i].keys {
			if !seen[p] {
				seen[p] = true
				probes = append(probes, versionProbe{dbKey: p, replaced: writes[i].replaces()})
			}
		}
	}
	return probes
}

// noteVersion records the version that the import's write has given a key. It keeps the old record
// if the key also contains an application's change, so that the change is still detected.
func (f *streamApplier) noteVersion(p *versionProbe) {
	switch {
	case p.after.Null():
		delete(f.versions.keys, p.hash())
	case p.after.Err() == nil && p.before.Text <= f.versionOf(p.dbKey):
		f.versions.keys[p.hash()] = p.after.Text
	}
}

// noteStored records the versions of keys that have just been replaced.
func (f *streamApplier) noteStored(keys []dbKey) error {
	probes := make([]versionProbe, len(keys))
	line := pipeline{target: f.target}
	for i, p := range keys {
		probes[i].dbKey = p
		line.probe(p, &probes[i].after)
	}
	if _, err := line.run(); err != nil {
		return err
	}
	for i := range probes {
		f.noteVersion(&probes[i])
	}
	return nil
}
