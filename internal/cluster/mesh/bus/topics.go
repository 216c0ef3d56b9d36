// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"maps"
	"slices"
)

// A Kind says what a subscription names. These are wire numbers.
type Kind byte

// The kinds.
const (
	Channel Kind = iota
	Pattern
	ShardChannel // patterns do not match it
	Everything   // of a Go program, which counts as no subscriber; a message of this kind stands for lost ones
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

// subscriberCounts has the subscribers of one node.
type subscriberCounts struct {
	names    [kinds]map[string]int
	patterns []pattern // immutable; nil after a change
}

// set keeps the name, so that a subscription takes no more memory than its client is charged.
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
	if len(c.names[t.Kind]) == 0 { // a large map does not shrink otherwise
		c.names[t.Kind] = nil
	}
}

// A Matcher reports whether a pattern matches a channel.
type Matcher func(pattern, channel string) bool

// An audience is a copy of what decides whether a node gets a message. Matching may take long, and so needs no lock.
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

// SetSubscribers reports how many subscribers a topic has on this node. It keeps the name. A new subscriber has to
// await the receipt, since a peer neither sends nor numbers a message that it believes no one wants.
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
		}
	}
	return receipt
}

// reconcileSubscription follows a new subscriber, an acknowledgement, and the end of a link. A peer that has lost its
// link before it knew of a subscriber may not have noticed that yet, so no gap in its numbers would show a loss.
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

// Subscribers counts those that have subscribed to the topic itself.
func (b *Bus) Subscribers(t Topic) (n int) {
	b.eachNode(func(c *subscriberCounts) { n += c.names[t.Kind][t.Name] })
	return n
}

// Names returns the sorted names of the topics of a kind that have any.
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
