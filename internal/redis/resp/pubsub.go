// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

func pubsubCommands() []command.Command {
	const flags = connectionFlags | command.Subscriber | command.NoMulti | command.IgnoresReplyMode
	// Shard channels are declared as keys, because a cluster client routes them like keys.
	channels := command.Keys{First: 1, Last: -1, Step: 1}
	return []command.Command{
		{Name: "SUBSCRIBE", Arity: -2, Flags: flags, Control: onClient(byChannel.subscribe),
			Usage: "channel [channel …]", Summary: "subscribes to channels"},
		{Name: "UNSUBSCRIBE", Arity: -1, Flags: flags, Control: onClient(byChannel.unsubscribe),
			Usage: "[channel …]", Summary: "unsubscribes from channels"},
		{Name: "PSUBSCRIBE", Arity: -2, Flags: flags, Control: onClient(byPattern.subscribe),
			Usage: "pattern [pattern …]", Summary: "subscribes to channels that match a pattern"},
		{Name: "PUNSUBSCRIBE", Arity: -1, Flags: flags, Control: onClient(byPattern.unsubscribe),
			Usage: "[pattern …]", Summary: "unsubscribes from patterns"},
		{Name: "SSUBSCRIBE", Arity: -2, Flags: flags, Keys: channels, Control: onClient(byShardChannel.subscribe),
			Usage: "channel [channel …]", Summary: "subscribes to shard channels"},
		{Name: "SUNSUBSCRIBE", Arity: -1, Flags: flags, Keys: channels, Control: onClient(byShardChannel.unsubscribe),
			Usage: "[channel …]", Summary: "unsubscribes from shard channels"},
		{Name: "PUBSUB", Arity: -2, Flags: serverFlags | command.Container, Control: runPubSub,
			Usage: "CHANNELS|NUMSUB|NUMPAT|SHARDCHANNELS|SHARDNUMSUB …", Summary: "reports the subscriptions on all connected hosts"},
	}
}

// A subscriptionKind says whether a subscription is to a channel, a pattern or a shard channel.
// Shard channels are a separate namespace that patterns do not match; the whole cluster is one
// shard.
type subscriptionKind int

const (
	byChannel         = subscriptionKind(bus.Channel)
	byPattern         = subscriptionKind(bus.Pattern)
	byShardChannel    = subscriptionKind(bus.ShardChannel)
	subscriptionKinds = byShardChannel + 1
)

// kindPrefix holds the prefix of "subscribe", "unsubscribe" and "message" in the replies for each
// kind.
var kindPrefix = [subscriptionKinds]string{byPattern: "p", byShardChannel: "s"}

// The limits of one client's subscriptions. The total size is limited separately, because one name
// may be as long as any argument.
const (
	maxSubscriptions     = 1 << 16
	maxSubscriptionBytes = 16 << 20
)

// subscriptions holds the subscriptions of one client. Server.subscribers indexes the same data by
// name.
type subscriptions struct {
	names [subscriptionKinds]map[string]bool
	count int // the number of names of all kinds
	bytes int // the total length of the names
}

// inSubscriberMode reports whether the client is a RESP2 client with subscriptions. Such a client
// interprets every reply as a message, and so may send only a few commands.
func (c *client) inSubscriberMode() bool { return c.subscriptions.count > 0 && !c.out.RESP3 }

func (kind subscriptionKind) subscribe(c *client, args [][]byte) error {
	if err := c.server.checkRole(); err != nil {
		return err
	}
	own, names := &c.subscriptions, args[1:]
	if own.count+len(names) > maxSubscriptions || own.bytes+wire.Size(names) > maxSubscriptionBytes {
		return wire.OverLimit("a client may subscribe to at most %d channels and patterns, with %d MiB of names in total",
			maxSubscriptions, maxSubscriptionBytes>>20)
	}
	if own.names[kind] == nil {
		own.names[kind] = map[string]bool{}
	}
	for _, arg := range names {
		name := string(arg)
		if !own.names[kind][name] {
			own.names[kind][name] = true
			own.count++
			own.bytes += len(name)
			c.server.openNotified(name)
			c.server.demand.add(c, kind.topic(name))
			c.server.subscribers.add(c, kind, name)
		}
		kind.confirm(c, "subscribe", name, true)
	}
	c.subscribed.Store(true)
	return nil
}

func (kind subscriptionKind) unsubscribe(c *client, args [][]byte) error {
	own := &c.subscriptions
	var names []string
	for _, arg := range args[1:] {
		names = append(names, string(arg))
	}
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(own.names[kind]))
	}
	for _, name := range names {
		if own.names[kind][name] {
			delete(own.names[kind], name)
			own.count--
			own.bytes -= len(name)
			c.server.subscribers.remove(c, kind, name)
		}
		kind.confirm(c, "unsubscribe", name, true)
	}
	if len(names) == 0 {
		kind.confirm(c, "unsubscribe", "", false)
	}
	c.subscribed.Store(own.count > 0)
	return nil
}

// confirm writes the confirmation of a subscribe or unsubscribe, with the client's number of
// subscriptions. Shard channels are counted separately.
func (kind subscriptionKind) confirm(c *client, verb, name string, named bool) {
	n := len(c.subscriptions.names[byShardChannel])
	if kind != byShardChannel {
		n = c.subscriptions.count - n
	}
	c.out.Push(3)
	c.out.Bulk(kindPrefix[kind] + verb)
	c.out.BulkOrNull(name, named)
	c.out.Int(int64(n))
}

// subscribers indexes this node's subscribed clients by kind and name of subscription.
type subscribers struct {
	mu    sync.RWMutex
	names [subscriptionKinds]map[string]map[*client]bool // contains no empty sets
}

func (s *subscribers) init() {
	for kind := range s.names {
		s.names[kind] = map[string]map[*client]bool{}
	}
}

// deliver sends a message to the subscribers of this node.
func (s *subscribers) deliver(kind subscriptionKind, channel, message string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for c := range s.names[kind][channel] {
		c.pushes.addMessage(len(message), func(w *wire.Writer) {
			w.Push(3)
			w.Bulk(kindPrefix[kind] + "message")
			w.Bulk(channel)
			w.Bulk(message)
		})
	}
	if kind == byShardChannel {
		return
	}
	for pattern, clients := range s.names[byPattern] {
		if !command.MatchGlob(pattern, channel) {
			continue
		}
		for c := range clients {
			c.pushes.addMessage(len(message), func(w *wire.Writer) {
				w.Push(4)
				w.Bulk("pmessage")
				w.Bulk(pattern)
				w.Bulk(channel)
				w.Bulk(message)
			})
		}
	}
}

// has reports whether a client has subscribed to a channel.
func (s *subscribers) has(c *client, channel string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.names[byChannel][channel][c]
}

func (s *subscribers) add(c *client, kind subscriptionKind, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byName := s.names[kind]
	if byName[name] == nil {
		byName[name] = map[*client]bool{}
	}
	byName[name][c] = true
	c.peers.noteSubscription(kind.announce(c, name, len(byName[name])))
}

func (s *subscribers) remove(c *client, kind subscriptionKind, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byName := s.names[kind]
	delete(byName[name], c)
	c.server.demand.remove(kind.topic(name))
	// Clone the name, since it may point into a request buffer.
	c.peers.note(kind.announce(c, strings.Clone(name), len(byName[name])))
	if len(byName[name]) == 0 {
		delete(byName, name)
	}
	if len(byName) == 0 { // Replace the map, because Go maps never shrink.
		s.names[kind] = map[string]map[*client]bool{}
	}
}

func (s *subscribers) removeAll(c *client) {
	for kind, names := range c.subscriptions.names {
		for name := range names {
			s.remove(c, subscriptionKind(kind), name)
		}
	}
	c.subscriptions = subscriptions{}
}

// count returns how many channels and patterns have subscribers.
func (s *subscribers) count() (channels, patterns int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.names[byChannel]), len(s.names[byPattern])
}

func (s *subscribers) countShardChannels() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.names[byShardChannel])
}

// announce tells the other nodes that a channel or pattern has n subscribers on this node.
func (kind subscriptionKind) announce(c *client, name string, n int) bus.Receipt {
	return c.server.config.Bus.SetSubscribers(kind.topic(name), n)
}

func (kind subscriptionKind) topic(name string) bus.Topic {
	return bus.Topic{Kind: bus.Kind(kind), Name: name}
}

// disconnectSubscribers closes the subscribers that may have missed messages from host; RESP has no
// other way to tell them. It spares subscriptions whose messages are generated on this node:
// invalidations and, except on a light host, keyspace notifications.
func (s *Server) disconnectSubscribers(host string) {
	light := s.isLight()
	s.disconnectIf(host, func(name string) bool { return name != invalidationChannel && (light || !isNotification(name)) })
}

// notificationPrefix is the prefix of the channels of keyspace notifications.
const notificationPrefix = "__key"

func isNotification(name string) bool { return strings.HasPrefix(name, notificationPrefix) }

// disconnectIf closes every client that subscribes to a channel or pattern for which the callback
// returns true. source is where the lost messages came from, for the log.
func (s *Server) disconnectIf(source string, missed func(name string) bool) {
	affected := map[*client]bool{}
	s.subscribers.mu.RLock()
	for _, byName := range s.subscribers.names {
		for name, clients := range byName {
			if missed(name) {
				maps.Copy(affected, clients)
			}
		}
	}
	s.subscribers.mu.RUnlock()
	for c := range affected {
		kill(nil, c)
	}
	if len(affected) > 0 {
		s.log.Warn("RESP subscribers closed: they may have missed messages", "from", source, "clients", len(affected))
	}
}
