// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/storage/vfs"
)

// A memberList is the file that records the other members of each of this service's exact regions.
// It keeps the service from founding a second group when it restarts behind a network partition. It
// also distinguishes a group that is founded after data loss from the first group.
type memberList struct {
	fs       vfs.FS
	ids      *idFile
	path     string
	volatile bool // the file is on an in-memory file system, and will not survive a reboot
	log      *slog.Logger
	changed  chan struct{}

	mu sync.Mutex // guards the fields below
	// members maps each region to the names of its other members.
	members map[string][]string
	failed  error // error of the last write
}

func openMemberList(fsys vfs.FS, dir, service string, log *slog.Logger) (*memberList, error) {
	r := &memberList{fs: fsys, path: filepath.Join(dir, url.QueryEscape(service)+".members"), log: log, changed: make(chan struct{}, 1)}
	text, err := vfs.ReadFile(fsys, r.path)
	if err == nil {
		err = json.Unmarshal(text, &r.members)
		if err != nil {
			return nil, fmt.Errorf("%s is corrupt (%w); delete it while this host is connected to the others", r.path, err)
		}
	} else if errors.Is(err, fs.ErrNotExist) {
		err = fsys.MkdirAll(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	if r.members == nil {
		r.members = map[string][]string{}
	}
	r.volatile = sysinfo.InMemory(dir)
	r.ids = openIDFile(fsys, filepath.Join(dir, url.QueryEscape(service)+".ids"))
	return r, nil
}

// set records the members of a region. run writes the file later, because waiting for the disk here
// could delay a heartbeat.
func (r *memberList) set(region string, names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members[region] = names
	sleep.Wake(r.changed)
}

// setID records this service's Raft ID in a region's group. It does not wait for the disk.
func (r *memberList) setID(region string, id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ids.byRegion[region] = id
	sleep.Wake(r.changed)
}

// run writes the files after each change, and retries failed writes, until ctx is canceled.
func (r *memberList) run(ctx context.Context) {
	var retry <-chan time.Time
	// After cancellation, still write a change that is pending.
	for ctx.Err() == nil || len(r.changed) > 0 {
		select {
		case <-r.changed:
		case <-retry:
		case <-ctx.Done():
			continue
		}
		r.mu.Lock()
		text, _ := json.Marshal(r.members)
		ids, _ := json.Marshal(r.ids.byRegion)
		r.mu.Unlock()
		err := cmp.Or(vfs.ReplaceFile(r.fs, r.path, append(text, '\n')), r.ids.write(append(ids, '\n')))
		retry = nil
		if err != nil {
			retry = time.After(10 * time.Second)
			if r.problem() == nil {
				r.log.Warn("cannot record the members of exact regions", "error", err)
			}
		}
		r.mu.Lock()
		r.failed = err
		r.mu.Unlock()
	}
}

func (r *memberList) problem() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

// An idFile records this service's Raft ID in each group. A process that acquires the file's lock
// knows that the process that wrote the file has exited. If the group has two voters, it can tell
// the surviving voter so, which then continues alone.
type idFile struct {
	fs   vfs.FS
	path string
	// lock is the file's lock. It is nil until the file exists, and while another process with the
	// same service name holds it.
	lock     io.Closer
	byRegion map[string]uint64 // Raft ID by region name; guarded by memberList.mu
}

// openIDFile reads the IDs of the previous process. It ignores errors: without the IDs, recovery
// from a crash needs an operator, but no data is lost.
func openIDFile(fsys vfs.FS, path string) *idFile {
	f := &idFile{fs: fsys, path: path, byRegion: map[string]uint64{}}
	text, err := vfs.ReadFile(fsys, path)
	if err != nil || f.acquire() != nil {
		return f
	}
	var ended map[string]uint64
	if json.Unmarshal(text, &ended) == nil {
		maps.Copy(f.byRegion, ended)
	}
	return f
}

func (f *idFile) acquire() (err error) {
	if f.lock == nil {
		f.lock, err = f.fs.Lock(f.path + ".lock")
	}
	return err
}

func (f *idFile) write(text []byte) error {
	if f.acquire() != nil {
		return nil
	}
	return vfs.ReplaceFile(f.fs, f.path, text)
}

func (f *idFile) close() {
	if f.lock != nil {
		f.lock.Close()
	}
}
