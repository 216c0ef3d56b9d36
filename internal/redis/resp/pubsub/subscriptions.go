// SPDX-License-Identifier: Apache-2.0

package pubsub

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/wire"
)

// subscriptionKinds is the number of values of bus.Kind: channels, patterns and shard channels. Shard
// channels are a separate namespace that patterns do not match; the whole cluster is one shard.
const subscriptionKinds = bus.ShardChannel + 1

// kindPrefix holds the prefix of "subscribe", "unsubscribe" and "message" in the replies for each
// kind.
var kindPrefix = [subscriptionKinds]string{bus.Pattern: "p", bus.ShardChannel: "s"}

// The limits of one client's subscriptions. The total size is limited separately, because one name
// may be as long as any argument.
const (
	maxSubscriptions     = 1 << 16
	maxSubscriptionBytes = 16 << 20
)

// subscriptions holds the subscriptions of one client. Hub.subscribers indexes the same data by
// name.
type subscriptions struct {
	names [subscriptionKinds]map[string]bool
	count int // the number of names of all kinds
	bytes int // the total length of the names
}

// Subscriptions returns the number of the client's subscriptions.
func (c *Client) Subscriptions() int { return c.subscriptions.count }

// SubscriptionsOf returns the number of the client's subscriptions of one kind.
func (c *Client) SubscriptionsOf(kind bus.Kind) int { return len(c.subscriptions.names[kind]) }

// IsSubscribed reports whether the client has subscriptions. Any goroutine may call it.
func (c *Client) IsSubscribed() bool { return c.subscribed.Load() }

// Topics yields the client's subscriptions.
func (c *Client) Topics(yield func(bus.Topic) bool) {
	for kind, names := range c.subscriptions.names {
		for name := range names {
			if !yield(bus.Topic{Kind: bus.Kind(kind), Name: name}) {
				return
			}
		}
	}
}

// Subscribe implements SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
func (c *Client) Subscribe(kind bus.Kind, names [][]byte) error {
	if err := c.hub.host.CheckRole(); err != nil {
		return err
	}
	own := &c.subscriptions
	if own.count+len(names) > maxSubscriptions || own.bytes+wire.Size(names) > maxSubscriptionBytes {
		return wire.OverLimit("a client may subscribe to at most %d channels and patterns, with %d MiB of names in total",
			maxSubscriptions, maxSubscriptionBytes>>20)
	}
	if own.names[kind] == nil {
		own.names[kind] = map[string]bool{}
	}
	c.Pushes.noteConfirmation()
	for _, arg := range names {
		name := string(arg)
		if !own.names[kind][name] {
			own.names[kind][name] = true
			own.count++
			own.bytes += len(name)
			c.addSubscription(bus.Topic{Kind: kind, Name: name})
		}
		c.confirm(kind, "subscribe", name, true)
	}
	c.subscribed.Store(true)
	return nil
}

// Unsubscribe implements UNSUBSCRIBE, PUNSUBSCRIBE and SUNSUBSCRIBE.
func (c *Client) Unsubscribe(kind bus.Kind, args [][]byte) error {
	own := &c.subscriptions
	var names []string
	for _, arg := range args {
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
			c.removeSubscription(bus.Topic{Kind: kind, Name: name})
		}
		c.confirm(kind, "unsubscribe", name, true)
	}
	if len(names) == 0 {
		c.confirm(kind, "unsubscribe", "", false)
	}
	c.subscribed.Store(own.count > 0)
	return nil
}

// confirm writes the confirmation of a subscribe or unsubscribe, with the client's number of
// subscriptions. Shard channels are counted separately.
func (c *Client) confirm(kind bus.Kind, verb, name string, named bool) {
	n := len(c.subscriptions.names[bus.ShardChannel])
	if kind != bus.ShardChannel {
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
	names [subscriptionKinds]map[string]map[*Client]bool // contains no empty sets
}

// deliver sends a message to the subscribers of this node.
func (s *subscribers) deliver(kind bus.Kind, channel, message string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for c := range s.names[kind][channel] {
		c.Pushes.addMessage(len(message), func(w *wire.Writer) {
			w.Push(3)
			w.Bulk(kindPrefix[kind] + "message")
			w.Bulk(channel)
			w.Bulk(message)
		})
	}
	if kind == bus.ShardChannel {
		return
	}
	for pattern, clients := range s.names[bus.Pattern] {
		if !command.MatchGlob(pattern, channel) {
			continue
		}
		for c := range clients {
			c.Pushes.addMessage(len(message), func(w *wire.Writer) {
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
func (s *subscribers) has(c *Client, channel string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.names[bus.Channel][channel][c]
}

func (c *Client) addSubscription(t bus.Topic) {
	c.hub.openNotified(t.Name)
	c.hub.demand.add(c, t)
	s := &c.hub.subscribers
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.names[t.Kind] == nil {
		s.names[t.Kind] = map[string]map[*Client]bool{}
	}
	byName := s.names[t.Kind]
	if byName[t.Name] == nil {
		byName[t.Name] = map[*Client]bool{}
	}
	byName[t.Name][c] = true
	c.peers.messages.Add(c.hub.host.Bus.SetSubscribers(t, len(byName[t.Name])))
}

func (c *Client) removeSubscription(t bus.Topic) {
	s := &c.hub.subscribers
	s.mu.Lock()
	defer s.mu.Unlock()
	byName := s.names[t.Kind]
	delete(byName[t.Name], c)
	c.hub.demand.remove(t)
	c.NoteRequest(c.hub.host.Bus.SetSubscribers(t, len(byName[t.Name])))
	if len(byName[t.Name]) == 0 {
		delete(byName, t.Name)
	}
	if len(byName) == 0 { // Drop the map, because Go maps never shrink.
		s.names[t.Kind] = nil
	}
}

// count returns how many names of each kind have subscribers.
func (s *subscribers) count() (channels, patterns, shardChannels int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.names[bus.Channel]), len(s.names[bus.Pattern]), len(s.names[bus.ShardChannel])
}

// HasSubscribers reports whether any client of this host has a subscription.
func (h *Hub) HasSubscribers() bool {
	channels, patterns, shardChannels := h.subscribers.count()
	return channels+patterns+shardChannels > 0
}

// Subscribers returns the clients with a subscription for which matches returns true, by their connection.
// matches must not call the Hub.
func (h *Hub) Subscribers(matches func(Conn, bus.Topic) bool) map[Conn]*Client {
	h.subscribers.mu.RLock()
	defer h.subscribers.mu.RUnlock()
	found := map[Conn]*Client{}
	for kind, byName := range h.subscribers.names {
		for name, clients := range byName {
			for c := range clients {
				if matches(c.conn, bus.Topic{Kind: bus.Kind(kind), Name: name}) {
					found[c.conn] = c
				}
			}
		}
	}
	return found
}

// AwaitsMessages reports whether the client subscribes to anything other than invalidations.
func (c *Client) AwaitsMessages() bool {
	own := &c.subscriptions
	return own.count > 1 || (own.count == 1 && !own.names[bus.Channel][invalidationChannel])
}

// MayHaveMissed reports whether the client would have received a message on one of the given topics, or a
// keyspace notification, during a time in which this host has generated no notifications.
func (c *Client) MayHaveMissed(published []bus.Topic) bool {
	notifies := strings.ContainsAny(*c.hub.classes.Load(), "KE")
	for own := range c.Topics {
		matches := func(t bus.Topic) bool { return t.Kind == bus.Channel && command.MatchGlob(own.Name, t.Name) }
		if (notifies && mayMatchNotification(own)) || (own.Kind == bus.Pattern && slices.ContainsFunc(published, matches)) {
			return true
		}
	}
	return slices.ContainsFunc(published, func(t bus.Topic) bool {
		return t.Kind < subscriptionKinds && c.subscriptions.names[t.Kind][t.Name]
	})
}

// disconnectSubscribers closes the subscribers that may have missed messages from host; RESP has no
// other way to tell them. It spares subscriptions whose messages are generated on this node:
// invalidations and, except on a light host, keyspace notifications.
func (h *Hub) disconnectSubscribers(host string) {
	light := h.host.IsLight()
	h.disconnectIf(host, func(name string) bool { return name != invalidationChannel && (light || !isNotification(name)) })
}

// notificationPrefix is the prefix of the channels of keyspace notifications.
const notificationPrefix = "__key"

func isNotification(name string) bool { return strings.HasPrefix(name, notificationPrefix) }

// disconnectIf closes every client that subscribes to a channel or pattern for which the callback
// returns true. source is where the lost messages came from, for the log.
func (h *Hub) disconnectIf(source string, missed func(name string) bool) {
	affected := h.Subscribers(func(_ Conn, t bus.Topic) bool { return missed(t.Name) })
	for _, c := range affected {
		c.Pushes.disconnect()
	}
	if len(affected) > 0 {
		h.host.Logger.Warn("RESP subscribers closed: they may have missed messages", "from", source, "clients", len(affected))
	}
}

// PUBSUB reports the subscribers of all connected nodes, because libraries use it to count the
// members of their own clusters.

// A listing is the answer to a PUBSUB query.
type listing struct {
	Names    [][]byte // channel names
	Patterns [][]byte
	Counts   []int64 // the number of subscribers of each channel in listingQuery.Of
}

// A listingQuery describes a PUBSUB subcommand, in a form that can be sent to another node.
type listingQuery struct {
	What    string // the subcommand: channels, numsub, numpat, shardchannels or shardnumsub
	Pattern []byte // selects the channels to list
	All     bool   // no pattern was given; unlike "*", this also matches the empty name
	Of      [][]byte
}

// Describe implements PUBSUB. If hidden is true, it reports that there are no subscribers.
func (h *Hub) Describe(ks *keyspace.Session, w *wire.Writer, args [][]byte, hidden bool) (err error) {
	list := func(q listingQuery) (listing, error) {
		if hidden {
			return listing{Counts: make([]int64, len(q.Of))}, nil
		}
		if primary := h.host.Bus.Hub(); primary != 0 && !ks.Transaction().Active() {
			return h.listAtPrimary(ks, primary, q)
		}
		return listLinked(h.host.Bus, q), nil
	}
	var all listing
	switch what, rest := strings.ToLower(string(args[1])), args[2:]; {
	case (what == "channels" || what == "shardchannels") && len(rest) <= 1:
		q := listingQuery{What: what, Pattern: []byte("*"), All: len(rest) == 0}
		if !q.All {
			q.Pattern = rest[0]
		}
		all, err = list(q)
		w.Array(len(all.Names))
		for _, name := range all.Names {
			w.Bytes(name)
		}
	case what == "numsub" || what == "shardnumsub":
		all, err = list(listingQuery{What: what, Of: rest})
		w.Array(2 * len(rest))
		for i, channel := range rest {
			w.Bytes(channel)
			w.Int(all.Counts[i])
		}
	case what == "numpat" && len(rest) == 0:
		all, err = list(listingQuery{What: what})
		w.Int(int64(len(all.Patterns)))
	default:
		return command.ErrSubcommand
	}
	return err
}

// listAtPrimary sends a light host's PUBSUB query to the primary, through which it reaches the
// other nodes. A light host does not know their subscribers itself.
func (h *Hub) listAtPrimary(ks *keyspace.Session, primary cache.NodeID, q listingQuery) (all listing, err error) {
	defer ks.Stopwatch.BeginWait(keyspace.WaitPrimary).End()
	ks.MayWait()
	ctx, cancel := context.WithTimeout(ks.Context(), host.PeerReplyTimeout)
	defer cancel()
	question, _ := json.Marshal(q) // cannot fail for these field types
	replies, _ := h.host.Bus.Survey(ctx, primary, verbListing, string(question))
	if len(replies) > 0 {
		err = json.Unmarshal([]byte(replies[0].Text), &all)
	}
	if len(replies) == 0 || err != nil || len(all.Counts) != len(q.Of) {
		return listing{Counts: make([]int64, len(q.Of))}, errNoListing
	}
	return all, nil
}

const errNoListing = wire.Error("ERR the primary, which knows the subscribers of all hosts, has not answered")

// answerListing answers a PUBSUB query that a light host sent as JSON with listAtPrimary.
func (h *Hub) answerListing(question string) string {
	var q listingQuery
	if err := json.Unmarshal([]byte(question), &q); err != nil {
		return ""
	}
	answer, _ := json.Marshal(listLinked(h.host.Bus, q)) // cannot fail for these field types
	return string(answer)
}

// listLinked answers a query for this node and its peers.
func listLinked(peers *bus.Bus, q listingQuery) (all listing) {
	kind := bus.Channel
	what, shard := strings.CutPrefix(q.What, "shard")
	if shard {
		kind = bus.ShardChannel
	}
	switch what {
	case "channels":
		for _, name := range peers.Names(kind) {
			if q.All || command.MatchGlob(string(q.Pattern), name) {
				all.Names = append(all.Names, []byte(name))
			}
		}
	case "numpat":
		for _, name := range peers.Names(bus.Pattern) {
			all.Patterns = append(all.Patterns, []byte(name))
		}
	case "numsub":
		for _, name := range q.Of {
			all.Counts = append(all.Counts, int64(peers.Subscribers(bus.Topic{Kind: kind, Name: string(name)})))
		}
	}
	return all
}
