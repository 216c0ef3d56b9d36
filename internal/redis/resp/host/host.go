// SPDX-License-Identifier: Apache-2.0

// Package host holds what the parts of a Redis server share: its configuration, its data, and the
// answers to questions about this host's role in the cluster. It knows no connection.
package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
)

const (
	// PeerReplyTimeout limits the wait for peers' replies, such as to CLIENT subcommands. It is longer
	// than it takes to drop the link to an unresponsive peer.
	PeerReplyTimeout = 10 * time.Second
	// ReceiptTimeout is how long an unresponsive peer can delay UNSUBSCRIBE or the loading of a script.
	// The peer still receives the request later. The wait is shorter than the failover pause that clients must outlast.
	ReceiptTimeout = 700 * time.Millisecond
)

// ErrStopping is the cause with which a shutdown cancels waits.
var ErrStopping = errors.New("the service is stopping")

// A Host holds the configuration and the data that all parts of a server work on. Its fields do not
// change once the server has been created.
type Host struct {
	Config
	Keyspace  *keyspace.Keyspace
	Scripts   command.Scripts
	Libraries *library.Registry
	Users     *acl.Table
	// Settings holds the values in force. Only package admin changes them.
	Settings setting.Values
	Started  time.Time
	Stopped  context.Context // cancelled when no more requests are to be read
}

// New returns a Host with the settings from this host's flags, and defaults for the rest. The caller adds
// the keyspace, the libraries and the users. Calling stop cancels Host.Stopped.
func New(c Config) (h *Host, stop context.CancelCauseFunc, err error) {
	h = &Host{Config: c.withDefaults(), Settings: setting.NewValues(), Started: time.Now()}
	for _, row := range setting.All() {
		own, given := c.Directives[row.Name]
		if row == setting.Notify && c.Notify != "" {
			own.Value, given = c.Notify, true
		}
		if !given || !IsApplied(row) {
			continue
		}
		value, err := row.Parse(own.Value, h.Settings.Get(row))
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", row.Name, err)
		}
		h.Settings.Set(row, value)
	}
	h.Stopped, stop = context.WithCancelCause(context.Background())
	return h, stop, nil
}

// IsApplied reports whether the server stores and applies a setting's value itself. That is false,
// for example, for requirepass, which the user table handles, and for maxmemory, which the node
// handles.
func IsApplied(row *setting.Setting) bool {
	return row != nil && row.Scope != setting.Start && !row.Published && !row.PerDatabase() && row != setting.RequirePass && row != setting.MaxMemory
}

// IsLight reports whether this is a light host.
func (h *Host) IsLight() bool { return h.Replicator != nil && h.Replicator.IsLight() }

// IsWitness reports whether this host only votes.
func (h *Host) IsWitness() bool {
	return h.Replicator != nil && h.Replicator.IsWitness()
}

// Relays reports whether this host sends its reads to the primary.
func (h *Host) Relays() bool {
	return h.Replicator != nil && h.Replicator.Reads.Relays()
}

// CheckRole returns an error if this host's role excludes it from the cluster's pub/sub messages
// and backups.
func (h *Host) CheckRole() error {
	if o := h.Replicator; o != nil && o.Role() < cache.FullPeer {
		return wire.Error("ERR this host is " + o.Role().String() + "; connect to another host of the cluster")
	}
	return nil
}

// LoadingReason returns why an open region is not loaded, or nil if INFO should report loading:0. A
// mode change is not reported, because it can take long, and clients that see loading:1 send no
// commands at all.
func (h *Host) LoadingReason() error {
	for _, r := range h.Keyspace.Regions() {
		if r.Ordered && h.Relays() {
			continue
		}
		if err := r.WhyUnloaded(); err != nil && !errors.Is(err, cache.ErrModeChange) && !errors.Is(err, cache.ErrWitness) {
			return err
		}
	}
	return nil
}

// HasCurrentSettings reports whether this host is in contact with the primary, if it has one.
func (h *Host) HasCurrentSettings() bool {
	return !h.Keyspace.Regions().AnyOrdered() || h.Replicator.Reads.HasLease() || h.Relays()
}

// SharesLibraries reports whether a library would reach all nodes that have this node's keys. Nodes
// without databases have no shared settings.
func (h *Host) SharesLibraries() bool {
	isLocal := func(r *keyspace.Region) bool { return coherence.Mode(r.Mode()) == coherence.Local }
	return h.Replicator != nil || h.Keyspace.Regions().All(isLocal)
}

// NodeStatus returns the status of the node, which is empty without Config.Status.
func (h *Host) NodeStatus() *cache.Status {
	if h.Status == nil {
		return &cache.Status{}
	}
	return new(h.Status())
}

// MemoryStatus returns the state of the memory limit, which is zero if there is no limit.
func (h *Host) MemoryStatus() cache.MemoryStatus {
	if h.Limit == nil {
		return cache.MemoryStatus{}
	}
	return h.Limit.Status()
}

// EvictionSettings returns the eviction settings in force on the node, or nil without
// Config.Eviction. The server has no defaults of its own for them.
func (h *Host) EvictionSettings() map[string]cache.Setting {
	if h.Eviction == nil {
		return nil
	}
	return h.Eviction()
}

// UntilStop returns a context that is also cancelled when the server stops, with the cause
// ErrStopping.
func (h *Host) UntilStop(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	return WithStopCause(ctx, h.Stopped)
}

// WithStopCause returns a child of ctx that is also cancelled, with the cause ErrStopping, when
// stop is done.
func WithStopCause(ctx, stop context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	release := context.AfterFunc(stop, func() { cancel(ErrStopping) })
	return ctx, func(cause error) {
		release()
		cancel(cause)
	}
}

// CheckLibraryHosts returns an error if a function library could not reach the other hosts.
func (h *Host) CheckLibraryHosts() error {
	if !h.SharesLibraries() {
		return wire.Error("ERR functions need a region with Mode=ordered, through which they reach the other hosts (see docs/jcs/modes.md)")
	}
	return nil
}
