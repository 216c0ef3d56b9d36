// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// Publish sends a message frame to every linked node that is not in the sentTo map yet, and adds
// those nodes to the map. By sharing the map between meshes, the caller ensures that a node with
// several links gets the message once. The message is dropped for a link whose queue is full.
func (m *Mesh) Publish(channel, message string, sentTo map[cache.NodeID]*Link) {
	p := valuecodec.AppendText(valuecodec.AppendText(nil, channel), message)
	if len(p) > maxMessage {
		return
	}
	f := AppendFrame(nil, frameMessage, p)
	for _, l := range m.memberList.Links() {
		node := cache.NodeID(l.peerHello.Node)
		_, isTold := sentTo[node]
		if isTold || node == m.c.Node {
			continue
		}
		if !l.Permits(frameMessage) || l.ended() {
			continue
		}
		if l.Out.Queue(f) {
			sentTo[node] = l
			m.counters.messagesOut.Add(1)
		} else {
			m.counters.messagesDropped.Add(1)
		}
	}
}

func (l *Link) handleMessage(s *Payload) error {
	channel, message := s.TextUpTo(maxMessage), s.TextUpTo(maxMessage)
	if err := s.Err(); err != nil {
		return err
	}
	l.m.counters.messagesIn.Add(1)
	if l.m.c.Message != nil {
		l.m.c.Message(cache.NodeID(l.peerHello.Node), channel, message)
	}
	return nil
}

// CountMessages adds pub/sub messages carried by another protocol to the endpoint's counters.
func (l *Link) CountMessages(received, sent, dropped int) {
	l.m.counters.messagesIn.Add(int64(received))
	l.m.counters.messagesOut.Add(int64(sent))
	l.m.counters.messagesDropped.Add(int64(dropped))
}
