// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"fmt"
	"strings"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
)

// c582e3b and earlier builds have no bus. They get every message in a frame of its own, which a full queue drops.

const (
	// Reserved is the prefix of the channels on which nodes send each other queries.
	Reserved  = "\x00lateral:"
	shardMark = Reserved + "shard:"

	// MaxCompatMessage bounds a channel and its message in such a frame.
	MaxCompatMessage = 1 << 20
)

// CompatChannel returns the channel of a topic in such a frame.
func (t Topic) CompatChannel() string {
	if t.Kind == ShardChannel {
		return shardMark + t.Name
	}
	return t.Name
}

// CompatTopic is its inverse.
func CompatTopic(channel string) Topic {
	if name, ok := strings.CutPrefix(channel, shardMark); ok {
		return Topic{ShardChannel, name}
	}
	return Topic{Channel, channel}
}

// Older names a linked host of such a build, or returns "".
func (b *Bus) Older() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.legacyLinks) == 0 {
		return ""
	}
	return textfmt.Host(b.legacyLinks[0].Name())
}

// CheckSize fails for a message that such a host could not get.
func (b *Bus) CheckSize(t Topic, size int) error {
	if len(t.CompatChannel())+size <= MaxCompatMessage {
		return nil
	}
	if name := b.Older(); name != "" {
		return fmt.Errorf("%w: a channel and its message have at most 1 MiB together while %s runs an earlier release", cache.ErrTooLarge, name)
	}
	return nil
}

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

// CompatDeliver passes the message of such a frame to the Server. Go programs send these frames too.
func (b *Bus) CompatDeliver(channel, text string) {
	b.mu.Lock()
	server := b.server
	b.mu.Unlock()
	if server != nil {
		server.Deliver(CompatTopic(channel), text)
	}
}
