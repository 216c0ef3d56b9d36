// SPDX-License-Identifier: Apache-2.0

// Package replicationtest provides an order without a node, for the tests of the packages that run on one.
package replicationtest

import (
	"log/slog"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/storage/changelog"
)

// New returns a lone member that is not running yet. It becomes the primary after Order.SetLoaded.
func New() *replication.Replicator {
	o := replication.New(replication.Config{Node: 1, Name: "h1", Silence: time.Second, LinkTimeout: time.Minute, Now: time.Now,
		ViewsBegin: func() {}, Logger: slog.New(slog.DiscardHandler)})
	o.Open(Host())
	o.Start(replication.Restored{})
	return o
}

// Host returns one without keys and files, which may found a cluster.
func Host() replication.Host {
	return replication.Host{Name: "h1", Copy: emptyCopy{}, Records: changelog.New(1, 0),
		MayFound: func() bool { return true }, Room: func() replication.Room { return replication.Room{} }, PrimaryClock: func(int64, time.Duration) {}}
}

// An emptyCopy has the methods that a member without followers calls.
type emptyCopy struct{ replication.Copy }

func (emptyCopy) Keys() int           { return 0 }
func (emptyCopy) Limit(int64, string) {}
