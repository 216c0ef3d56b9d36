// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication"
)

// A link implements replication.Link on top of a mesh link.
type link struct {
	*mesh.Link
	sender  partSender
	applier logApplier
	// received is true if the Replicator has received something since the last WorkInLoop. Only the
	// read loop uses it.
	received bool
}

func newLink(l *mesh.Link) *link {
	return &link{Link: l, sender: partSender{wake: make(chan struct{}, 1)}, applier: newApplier()}
}

func (l *link) Send(message []byte, now bool) { l.Out.SendExpress(frameReplication, message, now) }

func (l *link) Hold(message []byte) { l.Out.HoldExpress(frameReplication, message) }

func (l *link) Flush() { l.Out.Flush() }

func (l *link) SendLong(head, body []byte) {
	l.sender.push(longMessage{head, body})
}

func (l *link) Idle() bool { return l.Out.ExpressIdle() }

func (l *link) NewAlarm(ring func()) replication.Alarm { return l.Link.NewAlarm(ring) }
