// SPDX-License-Identifier: Apache-2.0

// Package nodeenv holds what all parts of a node need to know about their own process: its name,
// configuration, clock, network, memory limit and data directory. A component that is given a
// Process needs no pointer to the node.
package nodeenv

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/vfs"
)

// A Process holds the state that all parts of a node share. The node sets its fields before it
// opens any component.
type Process struct {
	Service, Host string
	PID           int
	Started       time.Time
	CCF           *ccf.Config
	Network       Network
	Log           *slog.Logger
	Wall          func() time.Time // returns the time on the node's clock; the same as Time.Now
	Time          SharedClock
	Clock         cache.Clock
	Limiter       limits.Limiter
	StateDir      string
	FS            vfs.FS
	DataLock      *dirLock // nil unless a region has Persist
	dataFiles     dataFiles
	Startup       startup
	TLS           tlsfiles.Registry // the sets of certificate files in use
	Stopping      atomic.Bool       // set while the node shuts down and hands its data over to its peers
	Closed        atomic.Bool
	Life          context.Context // the context of everything that the node runs; set when the node starts
	Done          chan struct{}   // closed when every goroutine of the node has exited

	Disks, Remotes Tasks         // these tasks outlive Life, so that they can write what is queued
	Linkings       atomic.Uint64 // counts the links, on all endpoints, that have started to come up

	// Awake is when the periodic housekeeping last ran, in Unix milliseconds. The first run after a
	// long pause of the process or machine does not update it, because the node has not yet noticed
	// which links it lost in the meantime.
	Awake atomic.Int64
}

// Now returns the time on the node's clock, in Unix milliseconds.
func (n *Process) Now() int64 { return n.Time.Millis() }

// Ahead returns how many milliseconds Now is ahead of the machine's clock. Local clients use the
// machine's clock for absolute times, so those need this correction. Ahead returns 0 for a
// difference below mesh.ClockGuard.
func (n *Process) Ahead() int64 {
	offset := n.Time.Offset()
	if offset.Abs() < mesh.ClockGuard {
		return 0
	}
	return offset.Milliseconds()
}

// A startup tracks the loading of the node's files.
type startup struct {
	Done chan struct{}
	Err  error // valid once Done is closed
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

// AwaitFiles waits until the node has loaded its files, and returns any error from loading them.
func (n *Process) AwaitFiles() error {
	<-n.Startup.Done
	return n.Startup.Err
}

// DatabasesOf returns the numbers of the Redis databases that map to region, and whether any
// database does. It uses only the configuration, so it also works on a node without a Redis
// listener, which may be the primary.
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

// IsRedisDatabase reports whether Redis clients use a region, and it is not a cache region that has
// merely been mapped for them. ordersWrites says whether all nodes see the region's writes in one order.
func (n *Process) IsRedisDatabase(name string, ordersWrites bool) bool {
	_, used := n.DatabasesOf(name)
	return used && (ordersWrites || strings.HasPrefix(name, ccf.DatabasePrefix))
}
