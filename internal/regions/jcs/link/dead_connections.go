// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"lateral/internal/base/sleep"
)

// JCS has no heartbeats, and the kernel takes a quarter of an hour to abandon a connection that a
// firewall has forgotten. TCP keepalives find an idle connection that is dead, and also keep firewalls from
// forgetting it. The kernel sends none while data is waiting, so watchAcks covers that case.
//
// TCP_USER_TIMEOUT is unsuitable, because it also ends the connection to a paused JVM whose kernel still
// answers. That JVM would then read the old connection's changes concurrently with the new one's.

// deadAfter is how long a Java node's host may leave an outgoing connection unanswered.
const deadAfter = 15 * time.Second

// Incoming connections get more time than outgoing ones, because only the Java node can replace them.
var (
	outgoingKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 6 * time.Second, Interval: 3 * time.Second, Count: 3}
	incomingKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 4}
)

func keepAlive(conn net.Conn, config net.KeepAliveConfig) {
	if tcp, ok := conn.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); ok {
		tcp.SetKeepAliveConfig(config) // on failure, the connection still works
	}
}

var errDeadConnection = fmt.Errorf("its host has acknowledged nothing for %v: %w", deadAfter, os.ErrDeadlineExceeded)

// watchAcks returns errDeadConnection once the peer's kernel has left retransmissions unanswered for
// deadAfter. Otherwise it returns nil when ctx ends.
func watchAcks(ctx context.Context, conn net.Conn) error {
	for ctx.Err() == nil {
		if unansweredFor(conn) >= deadAfter {
			// Discard the unsent data. If it arrived later, it could overwrite newer changes.
			if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
				tcp.SetLinger(0)
			}
			return errDeadConnection
		}
		sleep.For(ctx, time.Second)
	}
	return nil
}
