// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/mesh"
	"lateral/internal/mutant"
)

// LoadTimeout bounds how long a command waits for its region to be loaded.
const LoadTimeout = 4 * time.Second

// loadPoll is how often a waiting command checks for what no gate announces.
const loadPoll = 10 * time.Millisecond

// Loaded reports whether the region may answer clients at now, a recent result of Node.Now.
// It is cheap enough for every command. After false, AwaitLoaded has the last word.
func (b *Region) Loaded(now int64) bool { return now < b.loadedUntil() }

// LoadedNow is Loaded for a caller without the time. It reads the clock only where that matters.
func (b *Region) LoadedNow() bool {
	if b.starting.Load() && b.whyStarting() == "" {
		b.starting.Store(false)
	}
	until := b.loadedUntil()
	return until == mesh.Always || b.n.now() < until
}

func (b *Region) loadedUntil() int64 {
	if b.starting.Load() || b.exact != nil && b.exact.unready() != "" {
		return 0
	}
	until := int64(mesh.Always)
	for _, g := range b.gates {
		until = min(until, g.Until())
	}
	return until
}

// AwaitLoaded returns nil once the region may answer clients. It fails with cache.ErrLoading
// and the reason after LoadTimeout, or when ctx ends.
func (b *Region) AwaitLoaded(ctx context.Context) error {
	if b.LoadedNow() || mutant.Off(mutant.CallsWaitForLoad) {
		return nil
	}
	timeout := time.NewTimer(LoadTimeout)
	defer timeout.Stop()
	tick := time.NewTicker(loadPoll)
	defer tick.Stop()
	for {
		opened := b.gateOpened() // before the check, so that no opening is missed
		if b.LoadedNow() {
			return nil
		}
		select {
		case <-opened:
		case <-tick.C:
		case <-b.n.done:
			return cache.ErrClosed
		case <-timeout.C:
			return b.loadingError()
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", b.loadingError(), ctx.Err())
		}
	}
}

// whyStarting returns why a replicated region cannot give its first answer, as far as its gates do not say.
func (b *Region) whyStarting() string {
	if why := b.modeRefusal(); why != "" {
		return why
	}
	for _, g := range b.gates {
		if g.Until() == 0 {
			return "it is being loaded"
		}
	}
	// A node that is apart has nothing to wait for, but its empty memory is not the cluster's data.
	linkedOnce := slices.ContainsFunc(b.endpoints, func(e *endpoint) bool { return e.linkings.Load() > 0 })
	if !linkedOnce && time.Since(b.n.started) < nameless {
		return strings.Join(b.n.separated(), "; ")
	}
	return ""
}

// gateOpened returns a channel that is closed when the first closed gate may have opened.
func (b *Region) gateOpened() <-chan struct{} {
	for i, g := range b.gates {
		if g.Until() <= b.n.now() {
			return b.endpoints[i].mesh.GateOpened()
		}
	}
	return nil
}

func (b *Region) loadingError() error {
	if why := b.modeRefusal(); why != "" {
		return fmt.Errorf("%w: %s: %s", cache.ErrModeChange, b.Name(), why)
	}
	why := b.n.unready(b)
	if why == "" && b.starting.Load() {
		why = b.whyStarting()
	}
	if why == "" {
		why = "it is catching up"
	}
	return fmt.Errorf("%w: %s: %s", cache.ErrLoading, b.Name(), why)
}

// Progress returns a number that changes while regions are being loaded or handed over.
func (n *Node) Progress() (sum uint64) {
	for _, e := range n.endpoints {
		sum += e.mesh.SyncProgress()
	}
	return sum + n.exactProgress()
}
