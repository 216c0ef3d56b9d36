// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"fmt"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
)

// Release c582e3b and earlier have no bus. They receive each message in a separate mesh message
// frame, which is dropped if the link's queue is full.

const (
	// Reserved is the prefix of the channels on which nodes send each other queries.
	Reserved  = "\x00lateral:"
	shardMark = Reserved + "shard:"

	// MaxCompatMessage bounds the combined size of the channel name and the message in a mesh
	// message frame.
	MaxCompatMessage = 1 << 20
)

// CompatChannel returns the channel name that represents the topic in a mesh message frame.
func (t Topic) CompatChannel() string {
	if t.Kind == ShardChannel {
		return shardMark + t.Name
	}
	return t.Name
}

// CompatTopic returns the topic for the channel name in a mesh message frame. It is the inverse of
// Topic.CompatChannel.
func CompatTopic(channel string) Topic {
	if name, ok := strings.CutPrefix(channel, shardMark); ok {
		return Topic{ShardChannel, name}
	}
	return Topic{Channel, channel}
}

// LegacyPeer returns the name of a linked host whose release has no bus, or "" if there is none.
func (b *Bus) LegacyPeer() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.legacyLinks) == 0 {
		return ""
	}
	return textfmt.Host(b.legacyLinks[0].Name())
}

// CheckSize returns an error if a message is too large for a linked host whose release has no bus.
func (b *Bus) CheckSize(t Topic, size int) error {
	if len(t.CompatChannel())+size <= MaxCompatMessage {
		return nil
	}
	if name := b.LegacyPeer(); name != "" {
		return fmt.Errorf("%w: a channel and its message are limited to 1 MiB together while %s runs an earlier release", cache.ErrTooLarge, name)
	}
	return nil
}

// compatPublish sends a message to the linked hosts that have no bus.
func (b *Bus) compatPublish(t Topic, text string) {
	b.mu.Lock()
	if len(b.legacyLinks) == 0 {
		b.mu.Unlock()
		return
	}
	served := map[cache.NodeID]*mesh.Link{}
	for _, p := range b.peers {
		served[p.node] = nil
	}
	b.mu.Unlock()
	for _, m := range b.meshes {
		m.Publish(t.CompatChannel(), text, served)
	}
}

// CompatDeliver passes a message that arrived in a mesh message frame to the Server. Both old
// releases and Go programs send these frames.
func (b *Bus) CompatDeliver(channel, text string) {
	b.mu.Lock()
	server := b.server
	b.mu.Unlock()
	if server != nil {
		server.Deliver(CompatTopic(channel), text)
	}
}
