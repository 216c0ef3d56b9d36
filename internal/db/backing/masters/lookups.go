// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
)

// lookups tracks how recent the layout is. That matters during a failover by Sentinel, because the old master keeps
// answering for several seconds, and only a new lookup shows that it has been replaced.
type lookups struct {
	succeeded time.Time            // when the last successful lookup began
	confirmed map[string]time.Time // by master; see Client.ConfirmedAt
	// awaited is non-nil while requests must wait for a fresh layout (see Client.Expect). It is
	// closed when that lookup has finished.
	awaited chan struct{}
	started bool // the running lookup began after the last call of Expect
}

// LookedUpAt returns when the last successful lookup of the layout began.
func (c *Client) LookedUpAt() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lookups.succeeded
}

// ConfirmedAt returns when a majority of the Sentinels or nodes last reported a server as a master
// that they can reach. A master that they cannot reach is about to be replaced.
func (c *Client) ConfirmedAt(master string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lookups.confirmed[master]
}

// Expect tells the client that another host has found a new master for a slot. If the layout disagrees, requests wait
// until it has been read again.
func (c *Client) Expect(slot int, master string) {
	if current := c.Layout().Master(slot); current == master || current == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lookups.awaited == nil {
		c.lookups.awaited = make(chan struct{})
	}
	c.lookups.started = false
	// Ask the new master for the layout, since other nodes may not know of the change yet.
	if c.Layout().Mode == "cluster" {
		c.source = master
	}
	c.Refresh()
}

// AwaitLayout waits for the lookup that Expect has requested, if there is one, for Config.Timeout at most.
func (c *Client) AwaitLayout(ctx context.Context) {
	c.mu.Lock()
	awaited := c.lookups.awaited
	c.mu.Unlock()
	if awaited == nil {
		return
	}
	sleep.Until(ctx, awaited, c.Timeout)
}

func (c *Client) beginLookup() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookups.started = true
}

func (c *Client) endLookup(began time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.lookups.succeeded = began
	}
	if c.lookups.awaited != nil && c.lookups.started {
		close(c.lookups.awaited)
		c.lookups.awaited = nil
	}
}
