// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"maps"
	"slices"
)

// A Kind is the type of a subscription. The values are part of the wire format.
type Kind byte

// These are the kinds of subscription.
const (
	Channel Kind = iota
	Pattern
	ShardChannel // patterns do not match it
	lossNotice   // nobody subscribes to it; see lossTopic
	kinds
)

// A Topic is what clients subscribe to.
type Topic struct {
	Kind Kind
	Name string
}

func (t Topic) encode() string { return string(rune(t.Kind)) + t.Name }

func decodeTopic(text string) (t Topic, ok bool) {
	if text == "" || Kind(text[0]) >= kinds {
		return t, false
	}
	return Topic{Kind(text[0]), text[1:]}, true
}

// subscriberCounts holds the number of subscribers per topic on one node.
type subscriberCounts struct {
	names    [kinds]map[string]int
	patterns []pattern // immutable cache of names[Pattern]; reset to nil after a change
}

// set stores the number of subscribers of a topic. It retains t.Name without copying, so that a
// subscription uses no more memory than its client is charged for.
func (c *subscriberCounts) set(t Topic, n int) {
	if t.Kind == Pattern {
		c.patterns = nil
	}
	if n > 0 && c.names[t.Kind] == nil {
		c.names[t.Kind] = map[string]int{}
	}
	if n > 0 {
		c.names[t.Kind][t.Name] = n
		return
	}
	delete(c.names[t.Kind], t.Name)
	if len(c.names[t.Kind]) == 0 { // Drop the empty map, because a Go map never shrinks.
		c.names[t.Kind] = nil
	}
}

// A Matcher reports whether a pattern matches a channel.
type Matcher func(pattern, channel string) bool

// An audience is a snapshot of one node's subscribers that may match a topic. Pattern matching may
// be slow, and the snapshot lets it run without the lock.
type audience struct {
	direct   int
	patterns []pattern
}

type pattern struct {
	text        string
	subscribers int
}

func (c *subscriberCounts) audience(t Topic) audience {
	a := audience{direct: c.names[t.Kind][t.Name]}
	if t.Kind != Channel {
		return a
	}
	if c.patterns == nil {
		for text, n := range c.names[Pattern] {
			c.patterns = append(c.patterns, pattern{text, n})
		}
	}
	a.patterns = c.patterns
	return a
}

func (a audience) size(channel string, matches Matcher) int {
	n := a.direct
	for _, p := range a.patterns {
		if matches(p.text, channel) {
			n += p.subscribers
		}
	}
	return n
}

// SetSubscribers sets the number of subscribers that a topic has on this node, and sends it to the
// peers. It retains t.Name.
//
// The caller must await the receipt before confirming a new subscription. Until a peer knows of the
// subscriber, it does not send the topic's messages to this node, and nothing would reveal that
// they were missed.
func (b *Bus) SetSubscribers(t Topic, n int) Receipt {
	b.mu.Lock()
	defer b.mu.Unlock()
	added := n > b.own.names[t.Kind][t.Name] && !b.startup.restoring
	b.own.set(t, n)
	receipt := b.broadcast(record{kind: subscribersRecord, number: uint64(n), name: t.encode()})
	if added {
		b.startup.subscribed = true
		for _, p := range b.peers {
			p.subscription = b.lastSerial
			p.reconcileSubscription()
			if p.suspected {
				b.checkForUnsent(p)
			}
		}
	}
	return receipt
}

// reconcileSubscription checks whether the peer has learned of the latest new subscriber. It is
// called after a subscription, an acknowledgement, or the end of a link.
//
// A peer that lost its link before learning of the subscriber does not send or number that topic's
// messages, so the message numbers would not reveal the loss. Such a peer is marked with
// missedSubscription.
func (p *peer) reconcileSubscription() {
	if p.subscription == 0 || p.hasUnacked(Receipt{p.subscription, p.bit}) {
		return
	}
	p.subscription = 0
	if !p.linked() && p.mayPublish() && !p.isExcluded() && !p.ended {
		p.missedSubscription = true
	}
}

// Receivers counts the clients of all linked nodes, this one included, that a message would reach.
func (b *Bus) Receivers(t Topic, matches Matcher) (n int) {
	all := make([]audience, 0, 8)
	b.eachNode(func(c *subscriberCounts) { all = append(all, c.audience(t)) })
	for _, a := range all {
		n += a.size(t.Name, matches)
	}
	return n
}

// Subscribers returns the number of clients on all linked nodes, including this one, that subscribe
// to exactly this topic. Patterns are not matched.
func (b *Bus) Subscribers(t Topic) (n int) {
	b.eachNode(func(c *subscriberCounts) { n += c.names[t.Kind][t.Name] })
	return n
}

// Names returns the sorted names of all topics of a kind that have a subscriber on this node or a
// linked node.
func (b *Bus) Names(kind Kind) (names []string) {
	b.eachNode(func(c *subscriberCounts) { names = slices.AppendSeq(names, maps.Keys(c.names[kind])) })
	slices.Sort(names)
	return slices.Compact(names)
}

func (b *Bus) eachNode(visit func(*subscriberCounts)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	visit(&b.own)
	for _, p := range b.peers {
		if !p.isExcluded() {
			visit(&p.subscribers)
		}
	}
}
