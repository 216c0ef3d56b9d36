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

// Trust says under which condition the contents of a previous run are used.
type Trust uint8

const (
	// TrustAll: always. For regions that no other node holds, whose elements only this node
	// can remove, or if the operator says so.
	TrustAll Trust = iota
	// TrustAlone: if no peer was linked when the previous run ended. A linked peer may have
	// removed something since, and have purged the tombstone by now: peers keep one until
	// every known member has it, and a process that has ended is not a member.
	TrustAlone
	// TrustNone: never. Removals by peers that this node missed were sent once, and left no
	// tombstones.
	TrustNone
)

// runState is what the directory records about the previous run.
type runState struct {
	Format int    `json:"format"`
	Region string `json:"region"`
	// Alone: no peer was linked. The value on disk is false before a link is used.
	Alone bool `json:"alone"`
	// Until is a time (ms since 1970) up to which the previous run knew of every removal, if
	// it was alone.
	Until int64 `json:"until"`

	// Life is the name of the previous run, which is also in elements.db, and Before that of
	// the run before it: the file may still have that name if a start was interrupted.
	Life   string `json:"life,omitempty"`
	Before string `json:"before,omitempty"`
	// Written is when the state file was written (ms since 1970), by the clock of its file
	// system.
	Written int64 `json:"written,omitempty"`

	copied bool // it was created later than that, so it is a copy
}

// matchesRun reports whether elements.db, which has the given name of a run, belongs to this state.
func (s *runState) matchesRun(life string) bool {
	return s.Life == "" || life == s.Life || life == s.Before
}

const (
	format    = 1
	stateFile = "state.json"
	maxState  = 8 << 10
)

// readState returns the last state; if it is missing or invalid, the previous run counts as
// unknown and not alone.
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

// timeGranularity is the lowest precision of times in file systems.
const timeGranularity = 2 * time.Second

// write replaces the file; it is synced to disk when it returns.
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
	if err == nil { // a busy disk may have taken long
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
