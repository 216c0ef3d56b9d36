// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"sync"
	"time"
)

// The pace of dials. When 300 nodes start at once, each has 150 dials to make and as many to
// answer, at 1 to 2 ms of CPU each. If all began at once on machines that are busy starting,
// none would be answered in time, and all would be repeated.
const (
	// dialSpread is the time, for each peer beyond a handful, over which the first dials of a
	// node are spread.
	dialSpread    = 2 * time.Millisecond
	maxDialSpread = time.Second
	handful       = 8
	// maxDialling is how many dials of a node may be under way. A dial that has not connected
	// after dialPermitTimeout does not count any more, as hosts that are down must not delay the
	// others. A dial that has connected is waiting for a busy host and counts for up to half
	// of OpenTimeout: more dials would make that host busier.
	maxDialling       = handful
	dialPermitTimeout = 100 * time.Millisecond
	// backoffPerMissingPeer is added to the longest back-off for each missing peer: 150 peers beyond a
	// partition are dialled 200 times a second in total.
	backoffPerMissingPeer = 5 * time.Millisecond
)

// initialDialWindow returns the time over which a node makes its first dials.
func (d *Dialer) initialDialWindow() time.Duration {
	d.mu.Lock()
	n := len(d.dialLoops)
	d.mu.Unlock()
	return min(dialSpread*time.Duration(max(n-handful, 0)), maxDialSpread)
}

// reconnectBackoffLimit returns the longest back-off for a peer that had a link before.
func (d *Dialer) reconnectBackoffLimit() time.Duration {
	d.mu.Lock()
	n := len(d.failures)
	d.mu.Unlock()
	return min(max(maxReconnectBackoff, time.Duration(n)*backoffPerMissingPeer), maxBackoff)
}

// A dialPermit is the permission to dial.
type dialPermit struct {
	expiry   *time.Timer
	freeSlot func()
}

// acquirePermit waits until a dial may begin; it returns nil if ctx ends first.
func (d *Dialer) acquirePermit(ctx context.Context) *dialPermit {
	select {
	case d.dialSlots <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	end := sync.OnceFunc(func() { <-d.dialSlots })
	return &dialPermit{time.AfterFunc(dialPermitTimeout, end), end}
}

// connected keeps the permission until the peer has had time to answer.
func (t *dialPermit) connected(atMost time.Duration) {
	if t.expiry.Stop() {
		t.expiry.Reset(atMost)
	}
}

// release returns the permission.
func (t *dialPermit) release() {
	t.expiry.Stop()
	t.freeSlot()
}
