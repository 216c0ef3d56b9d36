// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"

	"lateral/internal/transfer/respclient"
)

// versions are those of the keys as the import has left them, in the digits of LATERAL.CHANGED. A key with a
// later one has been changed by an application.
type versions struct {
	loaded map[string]string // by region: no key of the snapshot has a later one
	keys   map[uint64]string // by the hash of the place, of those that have been written since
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

// A versionProbe has the replies of LATERAL.CHANGED around a unit. before is null if the unit replaces the key.
type versionProbe struct {
	dbKey
	replaced      bool
	before, after respclient.Reply
}

// replaces reports whether a write leaves nothing of its keys, nor of their lifetimes.
func (s *sentWrite) replaces() bool {
	return s.guardScript == nil && s.name != "HDEL" && s.ignoresOldValue()
}

// probesOf has one for each key of a unit.
func (t *target) probesOf(writes []sentWrite) (probes []versionProbe) {
	if !t.layout.LoadsFiles {
		return nil
	}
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

// noteVersion records a write of the import, unless the key also has a change by an application.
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
	if !f.target.layout.LoadsFiles {
		return nil
	}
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
