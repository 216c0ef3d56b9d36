// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"lateral/internal/mesh/bus"
	"lateral/internal/resp/command"
)

// The requests between the servers of a mesh. These are wire names.
const (
	verbDrain  = "drain"   // reply when the messages so far have reached all nodes
	verbMissed = "missed"  // messages were given up
	verbClient = "client"  // the arguments of CLIENT, as JSON
	verbScript = "script " // followed by a command.ScriptChange; the source
)

// peerServer is the server as its peers use it.
type peerServer struct{ *Server }

func (s peerServer) Deliver(t bus.Topic, text string) {
	if t.Kind != bus.Channel && t.Kind != bus.ShardChannel {
		return
	}
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	s.subscribers.deliver(subscriptionKind(t.Kind), t.Name, text)
}

func (s peerServer) Missed(peer string) { s.disconnectSubscribers(peer) }

func (s peerServer) Greet(send func(verb, text string)) {
	s.scripts.Export(func(change command.ScriptChange, source string) { send(verbScript+string(change), source) })
}

func (s peerServer) Handle(verb, text string, reply func(string)) {
	switch change, ofScript := strings.CutPrefix(verb, verbScript); {
	case ofScript:
		s.scripts.Apply(command.ScriptChange(change), text)
	case verb == verbMissed:
		s.disconnectSubscribers("the last primary")
	case verb == verbDrain:
		go func() {
			s.broker.await(context.Background())
			reply("")
		}()
	case verb == verbClient:
		reply(s.answerClientRequest(text))
	default:
		reply("")
	}
}

// answerClientRequest carries out a subcommand of CLIENT that another node has checked.
func (s *Server) answerClientRequest(text string) (reply string) {
	var args [][]byte
	if err := json.Unmarshal([]byte(text), &args); err != nil || len(args) < 2 {
		return ""
	}
	if sub := clientSubcommand(args); sub.onNode != nil && sub.takes(len(args)) {
		reply, _ = sub.onNode(s, nil, args[2:])
	}
	return reply
}

// peerTime bounds the wait for the replies to CLIENT. It outlasts the link of a silent peer.
const peerTime = 10 * time.Second

// askPeers has the other nodes carry out a subcommand of CLIENT. A transaction cannot wait, and gets no replies.
func askPeers(c *client, name string, args [][]byte) ([]bus.Reply, error) {
	peers := c.server.config.Bus
	request, _ := json.Marshal(append([][]byte{nil, []byte(name)}, args...)) // bytes cannot fail
	if c.session.Transaction().Active() || !peers.Linked() {
		c.peers.note(peers.Request(verbClient, string(request)))
		return nil, nil
	}
	c.session.MayWait()
	c.session.Turn.Leave()
	ctx, cancel := context.WithTimeout(c.session.Context(), peerTime)
	defer cancel()
	replies, err := peers.Ask(ctx, verbClient, string(request))
	if err != nil {
		return nil, fmt.Errorf("a linked host has not answered: %w", err)
	}
	return replies, nil
}

// A peerWait is what the replies of a client wait for, so that its next request may go to any node. That also keeps
// a publisher from outrunning a link.
type peerWait struct {
	receipt   bus.Receipt // of subscriptions, scripts and requests
	messages  bool        // of this node's broker
	forwarded bool        // messages of the primary's
}

func (w *peerWait) note(r bus.Receipt) { w.receipt = max(w.receipt, r) }
func (w *peerWait) pending() bool      { return *w != peerWait{} }

// receiptTime is how long a silent peer holds up a subscription or a new script, which it still gets afterwards.
const receiptTime = time.Second

func (w *peerWait) await(c *client) {
	s, ctx := c.server, c.session.Context()
	c.session.MayWait()
	c.session.Turn.Leave()
	if w.forwarded {
		s.config.Bus.Ask(ctx, verbDrain, "")
	}
	if w.messages {
		s.broker.await(ctx)
	}
	if w.receipt != 0 {
		ctx, cancel := context.WithTimeout(ctx, receiptTime)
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
