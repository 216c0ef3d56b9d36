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

	"lateral/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// The requests between the servers of a mesh. These are wire names.
const (
	verbDrain   = "drain"   // reply when the messages so far have reached all nodes
	verbClient  = "client"  // the arguments of CLIENT, as JSON
	verbArchive = "archive" // see archive.go
	verbListing = "listing" // a listingQuery of a spoke; the reply is a listing, both as JSON
	verbScript  = "script " // followed by a command.ScriptChange; the source
)

// peerServer is the server as its peers use it.
type peerServer struct{ Server *Server }

func (s peerServer) Deliver(t bus.Topic, text string) {
	if t.Kind != bus.Channel && t.Kind != bus.ShardChannel {
		return
	}
	s.Server.reconcileNotifier() // the next primary may repeat an expiry
	s.Server.broker.mu.Lock()
	defer s.Server.broker.mu.Unlock()
	s.Server.subscribers.deliver(subscriptionKind(t.Kind), t.Name, text)
}

func (s peerServer) Missed(peer string) { s.Server.broker.missed(peer) }

// Skipped disconnects the subscribers of a message, which is how they learn that they have missed one.
func (s peerServer) Skipped(t bus.Topic, peer string) {
	s.Server.log.Warn("this host has no memory for a published message", "from", peer, "channel", wire.Excerpt(t.Name))
	s.Server.disconnectIf(peer, func(name string) bool { return name == t.Name || command.MatchGlob(name, t.Name) })
}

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
	case verb == verbListing:
		reply(s.Server.answerListing(text))
	case verb == verbDrain:
		go func() {
			s.Server.broker.settle(context.Background())
			reply("")
		}()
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
	case verb == verbClient:
		reply(s.Server.answerClientRequest(text))
	default:
		reply("")
	}
}

func clientRequest(name string, args [][]byte) string {
	request, _ := json.Marshal(append([][]byte{nil, []byte(name)}, args...)) // bytes cannot fail
	return string(request)
}

// answerClientRequest carries out a subcommand of CLIENT that another node has checked.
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

// peerReplyTimeout bounds the wait for the replies to CLIENT. It outlasts the link of a silent peer.
const peerReplyTimeout = 10 * time.Second

// askPeers has the other nodes carry out a subcommand of CLIENT. A transaction cannot wait, and gets no replies.
func askPeers(c *client, name string, args [][]byte) ([]bus.Reply, error) {
	peers := c.server.config.Bus
	request := clientRequest(name, args)
	if c.session.Transaction().Active() || !peers.Linked() {
		c.peers.note(peers.Request(verbClient, request))
		return nil, nil
	}
	c.session.MayWait()
	c.session.WritePermit.Leave()
	ctx, cancel := context.WithTimeout(c.session.Context(), peerReplyTimeout)
	defer cancel()
	replies, err := peers.Ask(ctx, 0, verbClient, request)
	if err != nil {
		return nil, fmt.Errorf("a linked host has not answered: %w", err)
	}
	return replies, nil
}

// A peerWait is what the replies of a client wait for, so that its next request may go to any node. That also keeps
// a publisher from outrunning a link.
type peerWait struct {
	receipt   bus.Receipt     // of scripts, requests and the ends of subscriptions
	sentAt    time.Time       // of the last of those
	messages  bus.Receipt     // and new subscriptions; only the end of its link ends the wait for a peer
	held      []*heldMessages // by this node's broker
	forwarded bool            // messages of the primary's
	publisher cache.NodeID    // that primary, or 0 if it has not named itself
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

// receiptTimeout is how long a silent peer holds up UNSUBSCRIBE or a new script, which it still gets afterwards.
const receiptTimeout = time.Second

func (w *peerWait) await(c *client) {
	s, ctx := c.server, c.session.Context()
	c.session.MayWait()
	c.session.WritePermit.Leave()
	if w.forwarded {
		s.broker.awaitForwarded(ctx, w.publisher)
	}
	for _, held := range w.held {
		w.messages.Add(held.await(ctx))
	}
	if w.receipt != (bus.Receipt{}) && s.config.Bus.Crowded() {
		w.messages.Add(w.receipt)
	}
	s.config.Bus.Await(ctx, w.messages)
	if w.receipt != (bus.Receipt{}) {
		ctx, cancel := context.WithDeadline(ctx, w.sentAt.Add(receiptTimeout)) // a failover may have taken that time already
		defer cancel()
		s.config.Bus.Await(ctx, w.receipt)
	}
	*w = peerWait{}
}

// firstClientID gives the clients of each node a range of their own, within the 53 bits of a double.
func firstClientID(peers *bus.Bus) uint64 {
	if !peers.Attached() {
		return 0
	}
	return rand.Uint64N(1<<20) << 32
}
