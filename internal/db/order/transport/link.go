// SPDX-License-Identifier: Apache-2.0

package transport

import "lateral/internal/cluster/mesh"

// A link is an order.Link.
type link struct {
	*mesh.Link
	sender  partSender
	applier applier
}

func newLink(l *mesh.Link) *link {
	return &link{Link: l, sender: partSender{wake: make(chan struct{}, 1)}, applier: newApplier()}
}

func (l *link) Send(message []byte, now bool) { l.Out.SendExpress(frameOrder, message, now) }

func (l *link) SendLong(head, body []byte) {
	l.sender.push(longMessage{head, body})
}

func (l *link) Idle() bool { return l.Out.ExpressIdle() }
