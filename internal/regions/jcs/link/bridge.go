// SPDX-License-Identifier: Apache-2.0

package link

import (
	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/changelog"
)

// A bridge relays changes between Java nodes of different generations, which cannot talk to each
// other. Changes cannot loop, because a Java node never forwards what it receives, and a change is
// never relayed to the generation that made it. Two bridges in one cluster would deliver every
// change twice.

// relayBytes bounds the changes queued for slow nodes of other generations.
const relayBytes = 16 << 20

// A feed is a change log that is sent to one peer, with the peer's position in it.
type feed struct {
	log  *changelog.Log
	from string // the generation family that made these changes, or "" for Lateral
	// acked is the sequence number of the last change that the peer's kernel has acknowledged.
	acked uint64
	cur   *changelog.Cursor // nil between sessions
}

// relayOfLocked returns the log of changes received from one generation family, creating it if
// needed. The caller must hold l.mu.
func (l *Links) relayOfLocked(family string) *changelog.Log {
	log := l.relays[family]
	if log == nil {
		log = changelog.New(0, relayBytes)
		l.relays[family] = log
	}
	return log
}

// relay queues a change from a Java node of generation g for the nodes of other generations.
func (l *Links) relay(g *jcs.Generation, c *cache.Command) {
	l.counters.bridged.Add(1)
	if len(jcs.ForeignClasses(c.Key, c.Value)) > 0 {
		l.counters.bridgedForeign.Add(1)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	state := cache.Tombstone
	if c.Op == cache.Put {
		state = cache.Live
	}
	l.relayOfLocked(g.Family).Append(&cache.Change{Op: c.Op, Region: c.Region,
		Element: cache.Element{Key: c.Key, Value: c.Value, Attr: c.Attr, Stamp: c.Stamp, Accessed: c.Accessed, State: state}})
	for _, p := range l.peers {
		p.wake()
	}
}

// feedsFor returns the feeds to send to a peer of generation g. Lateral's own log comes first. A
// bridge adds the logs of all other generation families. Existing feeds keep their position.
func (p *peer) feedsFor(g *jcs.Generation) []*feed {
	p.l.mu.Lock()
	defer p.l.mu.Unlock()
	out := []*feed{p.own}
	if !p.l.c.Bridge {
		return out
	}
	for _, other := range jcs.Generations {
		if other.Family == g.Family {
			continue
		}
		log := p.l.relayOfLocked(other.Family)
		f := p.relayed[log]
		if f == nil {
			f = &feed{log: log, from: other.Family, acked: log.Next() - 1}
			p.relayed[log] = f
		}
		// JCS 1.3 and 1.3.3 share a family, and therefore a feed.
		if len(out) == 1 || out[len(out)-1] != f {
			out = append(out, f)
		}
	}
	return out
}

// wake makes the peer's session check its feeds.
func (p *peer) wake() { sleep.Wake(p.poke) }
