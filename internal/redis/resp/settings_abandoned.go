// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"time"

	"lateral/internal/redis/wire"
)

// A client that gives up on a change of settings, users or libraries usually makes a newer change
// on another connection or host. The abandoned change must not take effect after that. So it is
// dropped, like a write to a key, if its client has disconnected while it waited.

const (
	// hangUpGrace is how long a change may wait although its client has disconnected. It serves
	// clients that close their connection without waiting for the reply, as nc does.
	hangUpGrace = 100 * time.Millisecond
	// recoveryTime is how long a host grants no hangUpGrace after it was unable to serve. The
	// requests that it reads in this time may have waited in their sockets throughout the outage.
	recoveryTime = 5 * time.Second
)

const errAbandoned = wire.Error("ERR nothing was changed, because the client has closed its connection")

// A changeRequest is a client's request to change something under the settings lock.
type changeRequest struct {
	client    *client
	graceEnds time.Time
}

func (c *client) beginChange() changeRequest {
	now := time.Now()
	// A host that has just started has had no outage, but its clients may have waited for the first primary.
	if c.server.isRecovering(now) || now.Sub(c.waitedForDataAt) < recoveryTime {
		return changeRequest{client: c}
	}
	return changeRequest{c, now.Add(hangUpGrace)}
}

// checkWanted returns errAbandoned if the change must be dropped. The caller must have called
// beginWait, and must not wait again before it stores the change.
func (r changeRequest) checkWanted() error {
	if time.Now().Before(r.graceEnds) {
		return nil
	}
	_, stop := r.client.watchForHangUp()
	stop()
	if abandoned := (forwardClient{r.client}).Abandoned(); abandoned {
		return errAbandoned
	}
	return nil
}
