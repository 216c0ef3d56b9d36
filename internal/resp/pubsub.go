// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/resp/wire"
)

// The kinds of subscriptions. Shard channels are a namespace of their own that patterns do not
// match; the whole mesh is one shard.
const (
	byChannel = iota
	byPattern
	byShardChannel
	subscriptionKinds
)

// kindPrefix precedes "subscribe", "unsubscribe" and "message" in replies.
var kindPrefix = [subscriptionKinds]string{"", "p", "s"}

// subscribers has the clients of this node by kind and name of their subscriptions.
type subscribers struct {
	mu    sync.RWMutex
	names [subscriptionKinds]map[string]map[*client]bool
}

func (s *subscribers) init() {
	for kind := range s.names {
		s.names[kind] = map[string]map[*client]bool{}
	}
}

// receive delivers a message of another node.
func (s *subscribers) receive(channel, message string) {
	if name, ok := strings.CutPrefix(channel, shardMark); ok {
		s.deliver(byShardChannel, name, message)
	} else {
		s.publish(channel, message)
	}
}

// publish is deliver for an ordinary channel.
func (s *subscribers) publish(channel, message string) int {
	return s.deliver(byChannel, channel, message)
}

// deliver sends a message to the subscribers of this node and returns how many there are.
func (s *subscribers) deliver(kind int, channel, message string) (n int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for c := range s.names[kind][channel] {
		c.pushes.add(func(w *wire.Writer) {
			w.Push(3)
			w.Bulk(kindPrefix[kind] + "message")
			w.Bulk(channel)
			w.Bulk(message)
		})
		n++
	}
	if kind == byShardChannel {
		return n
	}
	for pattern, clients := range s.names[byPattern] {
		if !matches(pattern, channel) {
			continue
		}
		for c := range clients {
			c.pushes.add(func(w *wire.Writer) {
				w.Push(4)
				w.Bulk("pmessage")
				w.Bulk(pattern)
				w.Bulk(channel)
				w.Bulk(message)
			})
			n++
		}
	}
	return n
}

// hears reports whether a client has subscribed to a channel.
func (s *subscribers) hears(c *client, channel string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.names[byChannel][channel][c]
}

func (s *subscribers) add(c *client, kind int, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.names[kind]
	if m[name] == nil {
		m[name] = map[*client]bool{}
	}
	m[name][c] = true
}

func (s *subscribers) remove(c *client, kind int, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.names[kind]
	if delete(m[name], c); len(m[name]) == 0 {
		delete(m, name)
	}
	if len(m) == 0 { // a large map does not shrink otherwise
		s.names[kind] = map[string]map[*client]bool{}
	}
}

func (s *subscribers) leave(c *client) {
	for kind, names := range c.heard {
		for name := range names {
			s.remove(c, kind, name)
		}
	}
	c.heard, c.subs, c.heardBytes = [subscriptionKinds]map[string]bool{}, 0, 0
}

func (c *client) runSubscribe(args [][]byte)    { c.subscribe(args, byChannel) }
func (c *client) runPSubscribe(args [][]byte)   { c.subscribe(args, byPattern) }
func (c *client) runSSubscribe(args [][]byte)   { c.subscribe(args, byShardChannel) }
func (c *client) runUnsubscribe(args [][]byte)  { c.unsubscribe(args, byChannel) }
func (c *client) runPUnsubscribe(args [][]byte) { c.unsubscribe(args, byPattern) }
func (c *client) runSUnsubscribe(args [][]byte) { c.unsubscribe(args, byShardChannel) }

func (c *client) subscribe(args [][]byte, kind int) {
	if c.subs+len(args)-1 > maxHeard || c.heardBytes+sizeOf(args[1:]) > maxHeardBytes {
		c.over("a client may listen to %d channels and patterns with names of %d MiB together", maxHeard, maxHeardBytes>>20)
		return
	}
	if c.heard[kind] == nil {
		c.heard[kind] = map[string]bool{}
	}
	for _, a := range args[1:] {
		name := string(a)
		if !c.heard[kind][name] {
			c.heard[kind][name] = true
			c.subs++
			c.heardBytes += len(name)
			c.f.openNotified(name)
			c.f.subs.add(c, kind, name)
		}
		c.confirm(kind, "subscribe", name, true)
	}
	c.listens.Store(true)
}

func (c *client) unsubscribe(args [][]byte, kind int) {
	var names []string
	for _, a := range args[1:] {
		names = append(names, string(a))
	}
	if len(args) == 1 {
		for name := range c.heard[kind] {
			names = append(names, name)
		}
		slices.Sort(names)
	}
	for _, name := range names {
		if c.heard[kind][name] {
			delete(c.heard[kind], name)
			c.subs--
			c.heardBytes -= len(name)
			c.f.subs.remove(c, kind, name)
		}
		c.confirm(kind, "unsubscribe", name, true)
	}
	if len(names) == 0 {
		c.confirm(kind, "unsubscribe", "", false)
	}
	c.listens.Store(c.subs > 0)
}

// confirm answers with the number of the client's subscriptions; shard channels count apart.
func (c *client) confirm(kind int, word, name string, named bool) {
	c.out.Push(3)
	c.out.Bulk(kindPrefix[kind] + word)
	if named {
		c.out.Bulk(name)
	} else {
		c.out.Null()
	}
	n := len(c.heard[byShardChannel])
	if kind != byShardChannel {
		n = c.subs - n
	}
	c.out.Int(int64(n))
}

// reserved is the prefix of channels on which nodes send each other queries.
const reserved = "\x00lateral:"

// shardMark precedes the name of a shard channel between nodes.
const shardMark = reserved + "shard:"

func (c *client) runPublish(args [][]byte)  { c.publish(args, byChannel, "") }
func (c *client) runSPublish(args [][]byte) { c.publish(args, byShardChannel, shardMark) }

func (c *client) publish(args [][]byte, kind int, mark string) {
	if len(mark)+len(args[1])+len(args[2]) > maxMessage {
		c.over("a channel and its message have at most %d MiB together", maxMessage>>20)
		return
	}
	channel, message := string(args[1]), string(args[2])
	if strings.HasPrefix(channel, reserved) {
		c.refuse("ERR channels that begin with " + reserved[1:] + " are those of the nodes")
		return
	}
	n := c.f.subs.deliver(kind, channel, message)
	if c.f.c.Mesh != nil {
		c.f.c.Mesh.Publish(mark+channel, message)
	}
	c.out.Int(int64(n))
}

// A listing has what a node knows of its subscribers. Names are bytes: JSON has them in
// base64.
type listing struct {
	Names    [][]byte // of channels
	Patterns [][]byte
	Counts   []int64 // of subscribers, for each channel of the query
	Long     bool    // there are more than fit into one message
}

// A listingQuery asks for one of the parts of a listing.
type listingQuery struct {
	What    string // channels, numsub, numpat, shardchannels, shardnumsub
	Pattern []byte // of channels
	Of      [][]byte
}

// list answers a query for this node.
func (s *subscribers) list(q *listingQuery) (l listing) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	channels := s.names[byChannel]
	what, shard := strings.CutPrefix(q.What, "shard")
	if shard {
		channels = s.names[byShardChannel]
	}
	switch what {
	case "channels":
		for name := range channels {
			if matches(string(q.Pattern), name) {
				l.Names = append(l.Names, []byte(name))
			}
		}
	case "numpat":
		for name := range s.names[byPattern] {
			l.Patterns = append(l.Patterns, []byte(name))
		}
	case "numsub":
		for _, name := range q.Of {
			l.Counts = append(l.Counts, int64(len(channels[string(name)])))
		}
	}
	return l
}

// answer is list in the encoding between nodes.
func (s *subscribers) answer(question string) string {
	var q listingQuery
	if json.Unmarshal([]byte(question), &q) != nil {
		return ""
	}
	l := s.list(&q)
	b, err := json.Marshal(l)
	if err == nil && len(b) > maxMessage-1024 {
		b, err = json.Marshal(listing{Long: true})
	}
	if err != nil {
		return ""
	}
	return string(b)
}

// listTime is how long other nodes have to report their subscribers. If there is a node of a
// version that does not answer, the caller waits for all of it.
const listTime = 250 * time.Millisecond

// listed combines the answers of all linked nodes. In a transaction, which blocks other
// clients, it is the answer of this node alone.
func (c *client) listed(q listingQuery) (all listing, ok bool) {
	all = c.f.subs.list(&q)
	if c.f.c.Mesh == nil || c.execing {
		return all, true
	}
	question, err := json.Marshal(q)
	if err != nil || len(question) > maxMessage-1024 {
		c.over("ask for fewer channels at once")
		return all, false
	}
	c.mayWait()
	ctx, cancel := context.WithTimeout(c.ctx, listTime)
	defer cancel()
	for _, text := range c.f.c.Mesh.Ask(ctx, string(question)) {
		var l listing
		if json.Unmarshal([]byte(text), &l) != nil {
			continue
		}
		if l.Long {
			c.over("another node has more channels or patterns than one message holds: ask with a pattern, or PUBSUB NUMSUB")
			return all, false
		}
		all.Names = append(all.Names, l.Names...)
		all.Patterns = append(all.Patterns, l.Patterns...)
		for i := range min(len(l.Counts), len(all.Counts)) {
			all.Counts[i] += l.Counts[i]
		}
	}
	for _, names := range []*[][]byte{&all.Names, &all.Patterns} {
		slices.SortFunc(*names, bytes.Compare)
		*names = slices.CompactFunc(*names, bytes.Equal)
	}
	return all, true
}

// runPubSub reports the subscribers of all linked nodes: libraries use it to count the members
// of their own cluster.
func (c *client) runPubSub(args [][]byte) {
	switch what := strings.ToLower(string(args[1])); {
	case (what == "channels" || what == "shardchannels") && len(args) <= 3:
		q := listingQuery{What: what, Pattern: []byte("*")}
		if len(args) == 3 {
			q.Pattern = args[2]
		}
		if l, ok := c.listed(q); ok {
			c.out.Array(len(l.Names))
			for _, n := range l.Names {
				c.out.Bytes(n)
			}
		}
	case what == "numsub" || what == "shardnumsub":
		l, ok := listing{}, true
		if len(args) > 2 {
			l, ok = c.listed(listingQuery{What: what, Of: args[2:]})
		}
		if ok {
			c.out.Array(2 * (len(args) - 2))
			for i, a := range args[2:] {
				c.out.Bytes(a)
				c.out.Int(l.Counts[i])
			}
		}
	case what == "numpat" && len(args) == 2:
		if l, ok := c.listed(listingQuery{What: "numpat"}); ok {
			c.out.Int(int64(len(l.Patterns)))
		}
	default:
		c.otherwise(args)
	}
}
