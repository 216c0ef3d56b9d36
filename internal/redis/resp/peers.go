// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/passthrough"
)

// The verbs of the requests that RESP servers send each other over the bus. The strings are part of
// the wire protocol.
const (
	verbDrain   = "drain"   // reply once the messages published so far have reached all nodes
	verbClient  = "client"  // the arguments of CLIENT, as JSON
	verbArchive = "archive" // a request about stored backups; see backup_archive.go
	// a light host's PUBSUB query (a listingQuery), answered with a listing; both are JSON
	verbListing  = "listing"
	verbInfo     = "info"      // a light host's request for a clusterInfo, which is answered as JSON
	verbSlowCall = "slow-call" // a request for the running function, answered with a library.Call as JSON
	// verbScript is followed by a command.ScriptChange. The request's text is the script's source.
	verbScript = "script "
)

// peerServer handles the messages and requests that arrive from peers over the bus.
type peerServer struct{ Server *Server }

func (s peerServer) Deliver(t bus.Topic, text string) {
	if t.Kind != bus.Channel && t.Kind != bus.ShardChannel {
		return
	}
	// On a light host, handle any change of primary before delivering. That disconnects the
	// subscribers to keyspace notifications, which could otherwise get an expiry notification a
	// second time from the new primary.
	s.Server.reconcileNotifier()
	s.Server.broker.deliverFromPeer(t, text)
}

func (s peerServer) Missed(peer string) { s.Server.broker.missed(peer) }

// Skipped disconnects the subscribers of a message that was dropped for lack of memory. That is the
// only way to tell them that they missed it.
func (s peerServer) Skipped(t bus.Topic, peer string) {
	s.Server.log.Warn("this host has no memory for a published message", "from", peer, "channel", wire.Excerpt(t.Name))
	s.Server.disconnectIf(peer, func(name string) bool { return name == t.Name || command.MatchGlob(name, t.Name) })
}

func (s peerServer) LightHostSubscribed(t bus.Topic) {
	if mayMatchNotification(t) {
		s.Server.demand.addOfLightHost()
	}
}

// Greet sends a newly connected peer the active CLIENT PAUSE, if any, and the loaded scripts.
func (s peerServer) Greet(send func(verb, text string)) {
	if p := s.Server.paused.Load(); p != nil && time.Now().Before(p.until) {
		args := [][]byte{fmt.Append(nil, time.Until(p.until).Milliseconds())}
		if p.onlyWrites {
			args = append(args, []byte("write"))
		}
		send(verbClient, clientRequest("pause", args))
	}
	s.Server.scripts.Export(func(change command.ScriptChange, source string) { send(verbScript+string(change), source) })
}

func (s peerServer) Handle(verb, text string, reply func(string)) {
	switch change, ofScript := strings.CutPrefix(verb, verbScript); {
	case ofScript:
		s.Server.scripts.Apply(command.ScriptChange(change), text)
		reply("")
	case verb == verbSlowCall:
		call, _ := json.Marshal(s.Server.libraries.SlowCall.Load())
		reply(string(call))
	case verb == verbListing:
		reply(s.Server.answerListing(text))
	case verb == verbInfo:
		go func() { reply(s.Server.answerClusterInfo()) }()
	case verb == verbDrain:
		request := strings.Clone(text)
		go func() { reply(s.Server.broker.answerDrain(request)) }()
	case verb == bus.VerbFlush:
		go func() {
			s.Server.broker.awaitHeld(context.Background())
			reply("")
		}()
	case verb == verbArchive && s.Server.isLight():
		reply(lightHostArchiveReply)
	case verb == verbArchive:
		request := strings.Clone(text)
		go func() { reply(s.Server.answerArchive(request)) }()
	case verb == passthrough.Verb:
		question := strings.Clone(text)
		go func() { reply(s.Server.gate.Answer(question)) }()
	case verb == verbClient:
		reply(s.Server.answerClientRequest(text))
	default:
		reply("")
	}
}

func clientRequest(name string, args [][]byte) string {
	request, _ := json.Marshal(append([][]byte{nil, []byte(name)}, args...)) // cannot fail for byte slices
	return string(request)
}

// answerClientRequest runs this host's part of a CLIENT subcommand that another node received and
// checked.
func (s *Server) answerClientRequest(text string) (reply string) {
	var args [][]byte
	if err := json.Unmarshal([]byte(text), &args); err != nil || len(args) < 2 {
		return ""
	}
	if sub := clientSubcommand(args); sub.onHost != nil && sub.takes(len(args)) {
		reply, _ = sub.onHost(s, nil, args[2:])
	}
	return reply
}

// peerReplyTimeout limits the wait for peers' replies, such as to CLIENT subcommands. It is longer
// than it takes to drop the link to an unresponsive peer.
const peerReplyTimeout = 10 * time.Second

// askPeers runs a CLIENT subcommand on the other nodes, and returns their replies. A transaction
// cannot wait, so there the request is sent but no replies are returned.
func askPeers(c *client, name string, args [][]byte) ([]bus.Reply, error) {
	peers := c.server.config.Bus
	request := clientRequest(name, args)
	if c.session.Transaction().Active() || !peers.Linked() {
		c.peers.note(peers.Request(verbClient, request))
		return nil, nil
	}
	defer c.session.Stopwatch.BeginWait(keyspace.WaitPeers).End()
	c.session.MayWait()
	c.session.WritePermit.Release()
	ctx, cancel := context.WithTimeout(c.session.Context(), peerReplyTimeout)
	defer cancel()
	replies, err := peers.Survey(ctx, 0, verbClient, request)
	if err != nil {
		return nil, fmt.Errorf("a linked host has not answered: %w", err)
	}
	return replies, nil
}

// A peerWait collects the confirmations from peers that a client's replies must wait for, so that
// the client's next request can go to any node and see their effects. The wait also keeps a
// publisher from sending faster than a link can carry.
type peerWait struct {
	// receipt covers script loads, CLIENT requests and unsubscriptions. It is awaited for at most
	// receiptTimeout.
	receipt bus.Receipt
	sentAt  time.Time // when the last request in receipt was sent
	// messages covers published messages and new subscriptions. It is awaited until the peer
	// confirms or disconnects.
	messages  bus.Receipt
	held      []*heldMessages // the client's messages that this node's broker is holding for a commit
	forwarded bool            // the client has published messages through the primary
	publisher cache.NodeID    // the primary that published them, or 0 if it did not identify itself
}

func (w *peerWait) note(r bus.Receipt) {
	w.receipt.Add(r)
	w.sentAt = time.Now()
}

func (w *peerWait) pending() bool   { return w.forwarded || w.published() || w.receipt != bus.Receipt{} }
func (w *peerWait) published() bool { return len(w.held) > 0 || w.messages != bus.Receipt{} }

func (w *peerWait) noteSubscription(r bus.Receipt) { w.messages.Add(r) }

func (w *peerWait) noteMessage(receipt bus.Receipt, held *heldMessages) {
	w.messages.Add(receipt)
	if held != nil && !slices.Contains(w.held, held) {
		w.held = append(w.held, held)
	}
}

// receiptTimeout is how long an unresponsive peer can delay UNSUBSCRIBE or the loading of a script.
// The peer still receives the request later.
const receiptTimeout = time.Second

// await waits for all collected confirmations, and resets w.
func (w *peerWait) await(c *client) {
	s, ctx := c.server, c.session.Context()
	defer c.session.Stopwatch.BeginWait(keyspace.WaitPeers).End()
	c.session.MayWait()
	c.session.WritePermit.Release()
	if w.forwarded {
		s.broker.awaitForwarded(ctx, w.publisher)
	}
	for _, held := range w.held {
		w.messages.Add(held.await(ctx))
	}
	// If a peer's queue is backlogged, wait without a timeout. Otherwise clients would keep adding
	// requests, and the queue would keep growing.
	if w.receipt != (bus.Receipt{}) && s.config.Bus.IsBacklogged() {
		w.messages.Add(w.receipt)
	}
	s.config.Bus.Await(ctx, w.messages)
	if w.receipt != (bus.Receipt{}) {
		// Count the timeout from when the request was sent, because a failover may already have
		// used it up.
		ctx, cancel := context.WithDeadline(ctx, w.sentAt.Add(receiptTimeout))
		defer cancel()
		s.config.Bus.Await(ctx, w.receipt)
	}
	*w = peerWait{}
}

// firstClientID returns a random base for client IDs, so that the nodes' ID ranges are unlikely to
// overlap. IDs stay within the 53 bits that a float64 represents exactly.
func firstClientID(peers *bus.Bus) uint64 {
	if !peers.Attached() {
		return 0
	}
	return rand.Uint64N(1<<20) << 32
}
