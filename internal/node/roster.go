// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"time"

	"lateral/internal/host"
)

// A roster is the file with the other members of this service's exact regions. It keeps the
// service from founding a second group after a restart behind a partition, and tells a
// founding after a loss from the first.
type roster struct {
	path     string
	volatile bool // the file does not outlast a reboot
	log      *slog.Logger
	changed  chan struct{}

	mu      sync.Mutex // guards the fields below
	members map[string][]string
	failed  error // of the last write
}

func openRoster(dir, service string, log *slog.Logger) (*roster, error) {
	r := &roster{path: filepath.Join(dir, url.QueryEscape(service)+".members"), log: log, changed: make(chan struct{}, 1)}
	text, err := os.ReadFile(r.path)
	if err == nil {
		err = json.Unmarshal(text, &r.members)
		if err != nil {
			return nil, fmt.Errorf("%s is corrupt (%w); delete it while this host is connected to the others", r.path, err)
		}
	} else if errors.Is(err, fs.ErrNotExist) {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	if r.members == nil {
		r.members = map[string][]string{}
	}
	r.volatile = host.InMemory(dir)
	return r, nil
}

// set does not wait for the disk, which could delay a heartbeat.
func (r *roster) set(region string, names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members[region] = names
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// run writes each change, and repeats a write that has failed, until ctx ends.
func (r *roster) run(ctx context.Context) {
	var retry <-chan time.Time
	for ctx.Err() == nil || len(r.changed) > 0 {
		select {
		case <-r.changed:
		case <-retry:
		case <-ctx.Done():
			continue
		}
		r.mu.Lock()
		text, _ := json.Marshal(r.members)
		r.mu.Unlock()
		err := replaceFile(r.path, append(text, '\n'))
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

func (r *roster) problem() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

// replaceFile leaves the old or the new content after a power failure.
func replaceFile(path string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+"~")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(content)
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if dir, openErr := os.Open(filepath.Dir(path)); openErr == nil {
		dir.Sync() // not every system can
		dir.Close()
	}
	return err
}
