// SPDX-License-Identifier: Apache-2.0

// Package local has what all parts of a node know of their own process: its name, configuration, clock, network, memory
// limit and data directory. A part that is given a Process needs no pointer to the node.
package local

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
	"lateral/internal/cluster/clock"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/vfs"
)

// A Process is what all parts of a node have in common. The node sets its fields before it opens any part.
type Process struct {
	Service, Host string
	PID           int
	Started       time.Time
	CCF           *ccf.Config
	Network       Network
	Log           *slog.Logger
	Wall          func() time.Time // of time
	Time          clock.Shared
	Clock         cache.Clock
	Limiter       limits.Limiter
	StateDir      string
	FS            vfs.FS
	DataLock      io.Closer // nil unless a region has Persist
	Startup       startup
	Stopping      atomic.Bool // sessions are being handed over
	Closed        atomic.Bool
	Life          context.Context // of everything that the node runs; set by start
	Done          chan struct{}   // closed when every goroutine of the node has ended

	Disks, Remotes Tasks         // they outlive Life, to write what is queued
	Linkings       atomic.Uint64 // links of all endpoints that began to come up

	// Awake is when housekeeping last ran (ms), unless it had not run for long before that: a process that
	// was stopped, or a machine that was suspended, has not yet noticed which links have gone meanwhile.
	Awake atomic.Int64
}

// Now is the wall clock in milliseconds.
func (n *Process) Now() int64 { return n.Time.Millis() }

// Ahead returns by how many ms Now is ahead of the machine's clock, by which its clients state absolute times.
func (n *Process) Ahead() int64 {
	offset := n.Time.Offset()
	if offset.Abs() < mesh.ClockGuard {
		return 0
	}
	return offset.Milliseconds()
}

// A startup is the reading of the files.
type startup struct {
	Done chan struct{}
	Err  error // valid when done is closed
}

// ReadsFiles reports whether the node is still reading its files.
func (n *Process) ReadsFiles() bool {
	select {
	case <-n.Startup.Done:
		return false
	default:
		return true
	}
}

// AwaitFiles returns when the files have been read, with the error of that.
func (n *Process) AwaitFiles() error {
	<-n.Startup.Done
	return n.Startup.Err
}

// DatabasesOf also works on a node without a listener, which may be the primary.
func (n *Process) DatabasesOf(region string) (numbers []int, used bool) {
	var names []string
	for _, d := range n.CCF.Databases {
		if d.Region == region {
			names = append(names, d.Name)
		}
	}
	if len(names) == 0 {
		settings, _ := n.CCF.Region(region)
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
