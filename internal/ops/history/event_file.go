// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

// An eventFile keeps the node's events on disk, so that they survive a restart of all hosts. Its content
// is a JSON array of Findings.
type eventFile struct {
	fs            vfs.FS
	path, dataDir string

	saved   journal // the content of the file
	savedAt time.Time
}

// KeepEventsWith makes the monitor keep its events in a file next to the node's data directory, such as
// lateral.events for lateral.data. It must be called before Run.
func (m *Monitor) KeepEventsWith(fs vfs.FS, dataDir string) {
	m.eventFile = &eventFile{fs: fs, dataDir: dataDir, path: strings.TrimSuffix(dataDir, filepath.Ext(dataDir)) + ".events"}
}

const (
	// saveNewEventsEvery is how soon a new event is saved.
	saveNewEventsEvery = time.Second
	// saveOngoingEvery is how often the file is written if only the ends of ongoing events have changed.
	saveOngoingEvery = time.Minute
	// maxLastSave is how long a stopping node waits for its disk, which may have stalled.
	maxLastSave = time.Second
)

// keepEvents loads the events of the node's earlier processes, and saves all events until ctx is done.
func (m *Monitor) keepEvents(ctx context.Context, file *eventFile) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		file.saved = m.loadEvents(file)
		sleep.Every(ctx, saveNewEventsEvery, func() { file.save(m.ownEvents(), time.Since(file.savedAt) >= saveOngoingEvery) })
		file.save(m.ownEvents(), true)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(maxLastSave):
	}
}

// loadEvents adds the file's events to the history of the node's earlier processes, and returns them. It
// ignores a missing or damaged file, because a peer may still have the events.
func (m *Monitor) loadEvents(file *eventFile) (events journal) {
	content, err := vfs.ReadFile(file.fs, file.path)
	if err != nil || json.Unmarshal(content, &events) != nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.copyLocked(m.name).addEvents(m.name, events)
	return events
}

// ownEvents returns the last day's events of this process and of the node's earlier processes.
func (m *Monitor) ownEvents() (events journal) {
	from := m.source.Now().Unix() - day
	m.mu.Lock()
	var earlier journal
	if c := m.copies[m.name]; c != nil {
		earlier = c.journal.between(from, maxTime)
	}
	current := m.journal.between(from, maxTime)
	m.mu.Unlock()
	if len(earlier) == 0 {
		return current
	}
	for _, f := range current {
		earlier.update(f)
	}
	return earlier
}

// save writes the events if an event is new or has got its author. If ongoing is set, a later end of an
// event counts as a change too. After a failure, the next call tries again; lateral status reports the disk.
func (f *eventFile) save(events journal, ongoing bool) {
	unchanged := slices.EqualFunc(events, f.saved, func(a, b Finding) bool {
		return a.isSameEvent(b) && (a.At == 0 || a.Cause == b.Cause) && (!ongoing || a.Until == b.Until)
	})
	// Create no file below the mount point of a disk that was unmounted.
	if unchanged || vfs.CheckDisk(f.fs, f.dataDir) != nil {
		return
	}
	content, _ := json.Marshal(events) // it has only plain fields
	if vfs.ReplaceFile(f.fs, f.path, content) == nil {
		f.saved, f.savedAt = events, time.Now()
	}
}
