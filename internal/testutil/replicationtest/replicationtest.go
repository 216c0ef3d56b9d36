// SPDX-License-Identifier: Apache-2.0

// Package replicationtest provides a replicator without a node, for testing packages that depend on
// package replication.
package replicationtest

import (
	"log/slog"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/storage/changelog"
)

// New returns the replicator of a single-host cluster. It is not running yet, and becomes the
// primary after a call of Views.SetLoaded.
func New() *replication.Replicator {
	o := replication.New(replication.Config{Node: 1, Name: "h1", Silence: time.Second, LinkTimeout: time.Minute, Now: time.Now,
		ViewsBegin: func() {}, Logger: slog.New(slog.DiscardHandler)})
	o.Open(Host())
	o.Start(replication.Restored{})
	return o
}

// Host returns a replication.Host that has no keys or files and is allowed to found a cluster.
func Host() replication.Host {
	return replication.Host{Name: "h1", Copy: emptyCopy{}, Records: changelog.New(1, 0),
		MayFound: func() bool { return true }, Room: func() replication.Room { return replication.Room{} }, PrimaryClock: func(int64, time.Duration) {}}
}

// An emptyCopy is a database with no keys. It implements only the methods that a replicator without
// replicas calls.
type emptyCopy struct{ replication.Copy }

func (emptyCopy) Keys() int           { return 0 }
func (emptyCopy) Limit(int64, string) {}
