// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"lateral/internal/base/textfmt"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

// This file maintains a FlushKeeper's directory. Once the FlushKeeper is open, the methods that change it
// must be called with FlushKeeper.diskMu held.

// FlushedDirName is the name of the FlushKeeper's directory within the data directory.
const FlushedDirName = "flushed"

const flushIndexName = "index.json"

// Dir returns the directory of the links.
func (k *FlushKeeper) Dir() string { return filepath.Join(k.c.DataDir, FlushedDirName) }

func (k *FlushKeeper) path(name string) string { return filepath.Join(k.Dir(), name) }

func (k *FlushKeeper) load() error {
	names, _ := k.c.FS.ReadDir(k.Dir())
	k.changed = slices.ContainsFunc(names, func(name string) bool { return name != flushIndexName })
	text, err := vfs.ReadFile(k.c.FS, k.path(flushIndexName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var found flushIndex
	if err := json.Unmarshal(text, &found); err != nil {
		return err
	}
	k.stored.absorb(&found)
	return nil
}

// addCollected hard-links the node's current files, and moves the collected flushes to k.stored. If
// linking fails, the flushes are dropped.
func (k *FlushKeeper) addCollected(files func() (persist.Chain, error)) (err error) {
	var chain persist.Chain
	if len(k.collected.States) > 0 && k.c.Setting().For > 0 {
		chain, err = k.link(files)
	}
	if err != nil {
		k.noteLoss(&k.collected.States[len(k.collected.States)-1], err.Error())
	}
	if err != nil || len(chain.Files) == 0 {
		k.collected.States = nil
	}
	for _, s := range k.collected.States {
		for i := range s.Flushes {
			s.Flushes[i].Files, s.Flushes[i].Behind = chain.Files, chain.Behind
		}
	}
	k.stored.absorb(&k.collected)
	k.changed = true
	return err
}

func (k *FlushKeeper) link(files func() (persist.Chain, error)) (persist.Chain, error) {
	chain, err := files()
	if err != nil {
		return chain, err
	}
	if err := k.c.FS.MkdirAll(k.Dir()); err != nil {
		return chain, err
	}
	linked := false
	for _, p := range chain.Files {
		path := k.path(FlushedLinkName(p))
		if size, _ := vfs.Size(k.c.FS, path); size >= p.Size {
			continue
		}
		// Replace a file that is too short. If the data directory was copied, the hard link has
		// become a separate file that no longer grows with the log.
		k.c.FS.Remove(path)
		if err := k.c.FS.Link(filepath.Join(k.c.DataDir, p.Name), path); err != nil {
			return chain, err
		}
		linked = true
	}
	if linked {
		err = k.c.FS.SyncDir(k.Dir())
	}
	return chain, err
}

// prune drops the states that have expired, and the states that do not fit in the allowed disk
// space.
func (k *FlushKeeper) prune(files func() (persist.Chain, error)) error {
	setting, now, before := k.c.Setting(), k.c.Now(), len(k.stored.States)
	if before == 0 {
		return nil
	}
	defer func() { k.changed = k.changed || len(k.stored.States) < before }()
	if setting.For == 0 {
		k.stored.States = nil
		k.c.Compact()
		return nil
	}
	k.stored.States = slices.DeleteFunc(k.stored.States, func(s FlushedState) bool { return now.Sub(s.Time) >= setting.For })
	costs, err := k.costs(files)
	if err != nil {
		return err
	}
	free, err := k.c.FS.Free(k.c.DataDir)
	if err != nil {
		return err
	}
	for _, cost := range costs {
		free += cost
	}
	k.fit(costs, min(setting.Max, retention.AllowedSpace(free, k.c.Bytes())))
	return nil
}

// costs returns the disk space that each link uses. A link to a file that the node still uses costs
// nothing.
func (k *FlushKeeper) costs(files func() (persist.Chain, error)) (map[string]int64, error) {
	names, err := k.c.FS.ReadDir(k.Dir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// if this fails, links to files in use are counted too, which only overestimates
	present, _ := files()
	costs := map[string]int64{}
	for _, name := range names {
		costs[name], err = vfs.Size(k.c.FS, k.path(name))
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(present.Files, func(p persist.Part) bool { return FlushedLinkName(p) == name }) {
			costs[name] = 0
		}
	}
	return costs, nil
}

// fit keeps as many flushed states as fit in maxBytes of disk space, most valuable first. A file
// that several states share is charged once.
func (k *FlushKeeper) fit(costs map[string]int64, maxBytes int64) {
	k.stored.filterByRank(func(s *FlushedState) bool {
		links := s.Links()
		var need int64
		for name := range links {
			cost, exists := costs[name]
			if !exists {
				return false
			}
			need += cost
		}
		if need > maxBytes {
			k.c.Log.Warn("a flush can no longer be undone, for lack of disk space", "name", s.Name, "bytes", need, "room", maxBytes)
			k.noteLoss(s, fmt.Sprintf("it takes %s, and the free disk space and %s allow %s", textfmt.Bytes(need), retention.FlushedName, textfmt.Bytes(maxBytes)))
			return false
		}
		maxBytes -= need
		for name := range links {
			costs[name] = 0
		}
		return true
	})
}

// save writes the index, and removes all files that it does not refer to.
func (k *FlushKeeper) save() error {
	if !k.changed {
		return nil
	}
	text, err := json.Marshal(k.stored)
	if err == nil {
		err = errors.Join(k.c.FS.MkdirAll(k.Dir()), vfs.ReplaceFile(k.c.FS, k.path(flushIndexName), text))
	}
	needed := map[string]int64{flushIndexName: 0}
	for _, s := range k.stored.States {
		maps.Copy(needed, s.Links())
	}
	names, unread := k.c.FS.ReadDir(k.Dir())
	for _, name := range names {
		if _, stays := needed[name]; !stays {
			err = errors.Join(err, k.c.FS.Remove(k.path(name)))
		}
	}
	err = errors.Join(err, unread)
	k.changed = err != nil
	k.mu.Lock()
	defer k.mu.Unlock()
	k.listed = slices.Clone(k.stored.States)
	return err
}
