// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/storage/vfs"
)

// Trust says when the contents that a previous run left on disk may be used.
type Trust uint8

const (
	// TrustAll always uses the contents. It is for regions that no other node holds, whose elements
	// only this node can remove, or for when the operator asks for it.
	TrustAll Trust = iota
	// TrustAlone uses the contents only if no peer was linked when the previous run ended. A linked
	// peer may since have removed an element and purged its tombstone: peers keep a tombstone only
	// until every known member has it, and an exited process is not a member.
	TrustAlone
	// TrustNone never uses the contents. It is for regions in which peers send a removal only once
	// and keep no tombstone, so this node may have missed removals.
	TrustNone
)

// runState is the content of state.json, which describes the previous run.
type runState struct {
	Format int    `json:"format"`
	Region string `json:"region"`
	// Alone is true if no peer was linked. It is set to false on disk before a link is used.
	Alone bool `json:"alone"`
	// Until is when the run last wrote this file, in Unix ms. If Alone is true, the run knew of
	// every removal up to that time.
	Until int64 `json:"until"`

	// Life is the ID of the run, which is also stored in elements.db. Before is the ID of the run
	// before it, which elements.db still has if the start was interrupted.
	Life   string `json:"life,omitempty"`
	Before string `json:"before,omitempty"`
	// Written is when the state file was written (Unix milliseconds), by the clock of its file
	// system.
	Written int64 `json:"written,omitempty"`

	copied bool // the file was created or modified after Written, so it is a copy
}

// matchesRun reports whether an elements.db that holds the given run ID belongs to this state file.
func (s *runState) matchesRun(runID string) bool {
	return s.Life == "" || runID == s.Life || runID == s.Before
}

const (
	format    = 1
	stateFile = "state.json"
	maxState  = 8 << 10
)

// readState reads the state file. If the file is missing or invalid, it returns the zero runState,
// so the previous run counts as unknown and not alone.
func readState(dir, region string) runState {
	f, err := os.Open(filepath.Join(dir, stateFile))
	if err != nil {
		return runState{}
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxState))
	var s runState
	if err != nil || json.Unmarshal(b, &s) != nil || s.Format != format || s.Region != region {
		return runState{}
	}
	if i, err := f.Stat(); err == nil && s.Written != 0 {
		latest := time.UnixMilli(s.Written).Add(timeGranularity)
		s.copied = i.ModTime().After(latest) || creationTime(f).After(latest)
	}
	return s
}

// timeGranularity is the coarsest timestamp resolution of any file system.
const timeGranularity = 2 * time.Second

// write atomically replaces the state file, and syncs it to disk.
func (s runState) write(dir string, unsynced bool) error {
	f, err := os.CreateTemp(dir, stateFile+".*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // fails once the file is renamed
	s.Format = format
	i, err := f.Stat()
	if err == nil {
		s.Written = i.ModTime().UnixMilli()
		var b []byte
		if b, err = json.Marshal(s); err == nil {
			_, err = f.Write(b)
		}
	}
	// Reset the modification time to Written. The write may have been slow, and a later time would
	// make the file look like a copy.
	if err == nil {
		err = os.Chtimes(f.Name(), i.ModTime(), i.ModTime())
	}
	if err == nil && !unsynced {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = os.Rename(f.Name(), filepath.Join(dir, stateFile))
	}
	if err == nil && !unsynced {
		err = vfs.OS{}.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", filepath.Join(dir, stateFile), err)
	}
	return nil
}
