// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/vfs"
)

// A process is what all parts of a node have in common. The node sets its fields before it opens any part.
type process struct {
	service, host string
	pid           int
	started       time.Time
	ccf           *ccf.Config
	network       Network
	log           *slog.Logger
	wall          func() time.Time // of time
	time          sharedClock
	clock         cache.Clock
	limiter       limiter
	stateDir      string
	fs            vfs.FS
	dataLock      io.Closer // nil unless a region has Persist
	startup       startup
	stopping      atomic.Bool // sessions are being handed over
	closed        atomic.Bool
	life          context.Context // of everything that the node runs; set by start
	done          chan struct{}   // closed when every goroutine of the node has ended

	disks, remotes tasks         // they outlive life, to write what is queued
	linkings       atomic.Uint64 // links of all endpoints that began to come up

	// awake is when housekeeping last ran (ms), unless it had not run for long before that: a process that
	// was stopped, or a machine that was suspended, has not yet noticed which links have gone meanwhile.
	awake atomic.Int64
}

// now is the wall clock in milliseconds.
func (n *process) now() int64 { return n.time.millis() }

// ahead returns by how many ms Now is ahead of the machine's clock, by which its clients state absolute times.
func (n *process) ahead() int64 {
	offset := n.time.Offset()
	if offset.Abs() < mesh.ClockGuard {
		return 0
	}
	return offset.Milliseconds()
}

// A startup is the reading of the files.
type startup struct {
	done chan struct{}
	err  error // valid when done is closed
}

// readsFiles reports whether the node is still reading its files.
func (n *process) readsFiles() bool {
	select {
	case <-n.startup.done:
		return false
	default:
		return true
	}
}

// awaitFiles returns when the files have been read, with the error of that.
func (n *process) awaitFiles() error {
	<-n.startup.done
	return n.startup.err
}

// databasesOf also works on a node without a listener, which may be the primary.
func (n *process) databasesOf(region string) (numbers []int, used bool) {
	var names []string
	for _, d := range n.ccf.Databases {
		if d.Region == region {
			names = append(names, d.Name)
		}
	}
	if len(names) == 0 {
		settings, _ := n.ccf.Region(region)
		names = strings.Fields(strings.ReplaceAll(settings.RespMap, ",", " "))
	}
	if number, ok := strings.CutPrefix(region, ccf.DatabasePrefix); ok && len(names) == 0 {
		names = []string{number}
	}
	for _, name := range names {
		if number, err := strconv.Atoi(name); err == nil {
			numbers = append(numbers, number)
		}
	}
	return numbers, len(names) > 0
}
