// SPDX-License-Identifier: Apache-2.0

// Package pubsub produces what a Redis client is sent without a request: published messages, keyspace
// notifications, and the invalidations of client-side caching. A server has one Hub, and a Client for each
// connection. The package reaches a connection only through Conn.
//
//   - queue.go holds the pushes of one client until its connection sends them.
//   - subscriptions.go implements SUBSCRIBE and PUBSUB, and delivers a message to this host's subscribers.
//   - broker.go implements PUBLISH, and keeps messages in order with writes and across hosts.
//   - notify.go turns the regions' events into keyspace notifications.
//   - tracking.go turns them into invalidations, tracking_prefixes.go does so for BCAST, and
//     tracking_options.go implements CLIENT TRACKING.
//
// The events include the changes that peers make. If events were missed, or a region has dropped its contents
// because it missed some of a peer's changes, every tracking client is told to clear its cache, and
// subscribers are disconnected.
package pubsub

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/wire"
)

// The verbs of this package's requests on the bus. The strings are part of the wire protocol.
const (
	verbDrain = "drain" // reply once the messages published so far have reached all nodes
	// a light host's PUBSUB query (a listingQuery), answered with a listing; both are JSON
	verbListing = "listing"
)

// A Hub delivers the messages, keyspace notifications and invalidations of one server.
type Hub struct {
	host       *host.Host
	findClient func(id uint64) *Client

	subscribers   subscribers
	broker        broker
	notifications notificationQueue
	demand        notificationDemand
	tracking      tracking

	classes     atomic.Pointer[string] // the keyspace notification classes, as setting.Classes returns them
	reconciling sync.Mutex             // held by reconcileEvents; may be taken under the command lock
	// on a light host, the number of primary changes that CheckPrimary has handled
	primaryChanges atomic.Uint64
}

// New returns a Hub. findClient returns the connected client with an ID, or nil. The caller must call
// SetClasses and SetTrackingMemory before clients use the Hub.
func New(shared *host.Host, findClient func(id uint64) *Client) *Hub {
	h := &Hub{host: shared, findClient: findClient}
	h.broker.hub, h.notifications.hub, h.demand.hub = h, h, h
	h.tracking = tracking{hub: h, readers: map[keyspace.Key][]uint64{}, clients: map[uint64]*Client{}, prefixes: map[string]*prefixGroup{}}
	return h
}

// HandleEvents sends the invalidations and notifications for some changes of a region.
func (h *Hub) HandleEvents(r *keyspace.Region, events []cache.Event) {
	h.tracking.invalidateChanged(r, events)
	h.notify(r, events)
}

// reconcileEvents subscribes to exactly those region events that keyspace notifications and client
// tracking currently need.
func (h *Hub) reconcileEvents() error {
	h.reconciling.Lock()
	defer h.reconciling.Unlock()
	classes := *h.classes.Load()
	var i keyspace.Interest
	// Remove expired keys promptly even without a subscriber. Otherwise the next subscriber would be
	// told of keys that expired long before it subscribed.
	i.PromptExpiry = strings.ContainsAny(classes, "KE")
	i.Losses = i.PromptExpiry && h.demand.wanted.Load()
	i.Names = i.Losses && needsEventNames(classes)
	i.Writes, i.Callers = h.tracking.interest()
	if i.Writes && !i.Losses { // Only client-side caching needs events.
		i.Filter = h.tracking.filter.mayBeTracked
	}
	i.Writes = i.Writes || i.Names
	return h.host.Keyspace.WatchEvents(i)
}

// Deliver passes a message that a peer has published to the subscribers.
func (h *Hub) Deliver(t bus.Topic, text string) {
	if t.Kind != bus.Channel && t.Kind != bus.ShardChannel {
		return
	}
	// On a light host, handle any change of primary before delivering. That disconnects the
	// subscribers to keyspace notifications, which could otherwise get an expiry notification a
	// second time from the new primary.
	h.CheckPrimary()
	h.broker.deliverFromPeer(t, text)
}

// Missed disconnects the subscribers, because messages from a peer may have been lost.
func (h *Hub) Missed(peer string) { h.broker.missed(peer) }

// Skipped disconnects the subscribers of a message that was dropped for lack of memory. That is the
// only way to tell them that they missed it.
func (h *Hub) Skipped(t bus.Topic, peer string) {
	h.host.Logger.Warn("this host has no memory for a published message", "from", peer, "channel", wire.Excerpt(t.Name))
	h.disconnectIf(peer, func(name string) bool { return name == t.Name || command.MatchGlob(name, t.Name) })
}

// LightHostSubscribed turns keyspace notifications on if a light host's new subscriber may want them.
func (h *Hub) LightHostSubscribed(t bus.Topic) {
	if mayMatchNotification(t) {
		h.demand.addOfLightHost()
	}
}

// Answer handles a peer's request about messages. It returns false if the verb is not one of those.
func (h *Hub) Answer(verb, text string, reply func(string)) (handled bool) {
	switch verb {
	case verbListing:
		reply(h.answerListing(text))
	case verbDrain:
		request := strings.Clone(text)
		go func() { reply(h.broker.answerDrain(request)) }()
	case bus.VerbFlush:
		go func() {
			h.broker.awaitHeld(context.Background())
			reply("")
		}()
	default:
		return false
	}
	return true
}

// Report fills in the statistics of subscriptions and tracking, and returns those that st has no field for.
func (h *Hub) Report(st *cache.RespStatus) (shardChannels, prefixes int) {
	st.Channels, st.Patterns, shardChannels = h.subscribers.count()
	t := &h.tracking
	t.mu.Lock()
	defer t.mu.Unlock()
	st.Tracking, st.TrackedKeys, st.TrackedPairs = len(t.clients), len(t.readers), t.pairs
	return shardChannels, len(t.prefixes)
}

// A Conn is the connection of a Client. Any goroutine may call its methods.
type Conn interface {
	// AdmitPushes is called after the Queue has grown to size bytes, in buffers with the given capacity.
	// largest is the size of its largest message. If it returns false, it has closed the connection.
	AdmitPushes(size, largest, capacity int) bool
	// ReleasePushes is called when the Queue has been emptied.
	ReleasePushes()
	// SendPushes waits until no request is being answered, and sends what is in the Queue.
	SendPushes() (open bool)
	// Kill closes the connection, which is the only way to tell a client that it has missed messages.
	Kill()
	// KillAfterOutput closes the connection once the replies that are in its output have been sent. It does not block.
	KillAfterOutput()
}

// A Client holds the subscriptions and the tracking options of one connection. Unless a method says
// otherwise, only the goroutine that runs the connection's requests may call it.
type Client struct {
	Pushes Queue
	// Tracking may be read. It changes only through the methods, under tracking.mu.
	Tracking TrackingOptions

	hub     *Hub
	id      uint64
	conn    Conn
	session *keyspace.Session
	out     *wire.Writer
	caching *Caching

	subscriptions subscriptions
	subscribed    atomic.Bool // subscriptions is not empty
	peers         peerWait
	announced     uint64 // announcements.count when the current request was sent to the primary
}

// Init prepares the Client of a new connection. Replies go to out, and caching is part of the
// connection's protocol state.
func (c *Client) Init(hub *Hub, id uint64, conn Conn, session *keyspace.Session, out *wire.Writer, caching *Caching) {
	c.hub, c.id, c.conn, c.session, c.out, c.caching = hub, id, conn, session, out, caching
	c.Pushes.conn = conn
}

// Reset ends all subscriptions, and turns tracking off.
func (c *Client) Reset() {
	for topic := range c.Topics {
		c.removeSubscription(topic)
	}
	c.subscriptions = subscriptions{}
	c.subscribed.Store(false)
	c.stopTracking()
}

// nameOverhead is the bytes of map overhead for each subscription or tracking prefix.
const nameOverhead = 256

// NamesSize estimates the memory that the client's subscriptions and tracking prefixes take.
func (c *Client) NamesSize() int {
	prefixes := c.Tracking.Prefixes
	return c.subscriptions.bytes + totalLength(prefixes) + nameOverhead*(c.subscriptions.count+len(prefixes))
}

// SettleEvents queues the invalidations and notifications that the client's writes have caused. As in
// Redis, that must happen before the writes are answered.
func (c *Client) SettleEvents() {
	c.session.SettleEvents()
	c.hub.notifications.release()
	c.hub.tracking.settleFlush(c)
}

// TrySettleEvents reports whether SettleEvents has nothing left to do. It does not block.
func (c *Client) TrySettleEvents() (settled bool) {
	return keyspace.TrySettleEvents(c.session) && !c.hub.notifications.waits.Load() && !c.hub.tracking.flushPending.Load()
}
