// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"sync"
	"time"
)

// These constants pace the dials. When 300 nodes start at once, each has 150 dials to make and 150
// to answer, at 1 to 2 ms of CPU each. If all dials began at once on machines that are busy
// starting, none would be answered in time, and all would be repeated.
const (
	// dialSpread is added, for each peer beyond the first eight (handful), to the period over which
	// a node spreads its first dials.
	dialSpread    = 2 * time.Millisecond
	maxDialSpread = time.Second
	handful       = 8
	// maxDialling is the number of dials that a node may have in progress. A dial that has not
	// connected after dialPermitTimeout stops counting, so that hosts that are down do not delay
	// the others. A dial that has connected is waiting for a busy host, and counts for up to half
	// of OpenTimeout, because more dials would make that host busier.
	maxDialling       = handful
	dialPermitTimeout = 100 * time.Millisecond
	// backoffPerMissingPeer scales the reconnect backoff limit with the number of missing peers.
	// For example, 150 peers behind a partition are dialled 200 times a second in total.
	backoffPerMissingPeer = 5 * time.Millisecond
)

// initialDialWindow returns the period over which a node spreads its first dials.
func (d *Dialer) initialDialWindow() time.Duration {
	d.mu.Lock()
	n := len(d.dialLoops)
	d.mu.Unlock()
	return min(dialSpread*time.Duration(max(n-handful, 0)), maxDialSpread)
}

// reconnectBackoffLimit returns the longest backoff for a peer that was linked before.
func (d *Dialer) reconnectBackoffLimit() time.Duration {
	d.mu.Lock()
	n := len(d.failures)
	d.mu.Unlock()
	return min(max(maxReconnectBackoff, time.Duration(n)*backoffPerMissingPeer), maxBackoff)
}

// A dialPermit holds one of the maxDialling slots. It frees the slot when it is released or its
// timer expires.
type dialPermit struct {
	expiry   *time.Timer
	freeSlot func()
}

// acquirePermit waits until a dial may begin. It returns nil if ctx is done first.
func (d *Dialer) acquirePermit(ctx context.Context) *dialPermit {
	select {
	case d.dialSlots <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	end := sync.OnceFunc(func() { <-d.dialSlots })
	return &dialPermit{time.AfterFunc(dialPermitTimeout, end), end}
}

// connected resets the permit to expire after atMost, to give the peer time to answer. It does
// nothing if the permit has already expired.
func (t *dialPermit) connected(atMost time.Duration) {
	if t.expiry.Stop() {
		t.expiry.Reset(atMost)
	}
}

// release frees the permit's slot.
func (t *dialPermit) release() {
	t.expiry.Stop()
	t.freeSlot()
}
