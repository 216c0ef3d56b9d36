// SPDX-License-Identifier: Apache-2.0

package link

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/changelog"
)

// A bridge (Config.Bridge) relays changes between Java nodes of different JCS versions, which
// cannot talk to each other. Changes cannot loop, because a Java node never forwards what it
// receives, and a change is never relayed to nodes of the version that made it. Two bridges in one
// cluster would deliver every change twice.

// relayBytes bounds the size of each log of relayed changes, in which the changes wait for slow
// Java nodes.
const relayBytes = 16 << 20

// A feed is a change log that is sent to one peer, with the peer's position in it.
type feed struct {
	log *changelog.Log
	// from is the JCS version that made these changes, such as "jcs-2" (Generation.Family). It is
	// "" for Lateral's own changes.
	from string
	// acked is the sequence number of the last change that the peer's kernel has acknowledged.
	acked uint64
	// cur is the read position in log. It is nil while the peer is not connected.
	cur *changelog.Cursor
}

// relayOfLocked returns the log of changes received from the nodes of one JCS version
// (Generation.Family), creating the log if needed. The caller must hold l.mu.
func (l *Links) relayOfLocked(family string) *changelog.Log {
	log := l.relays[family]
	if log == nil {
		log = changelog.New(0, relayBytes)
		l.relays[family] = log
	}
	return log
}

// relay queues a change from a Java node of JCS version g, to be sent to the nodes that run other
// JCS versions.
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

// feedsFor returns the change logs to send to a peer of JCS version g. Lateral's own log comes
// first. If bridging is enabled, one log follows for each of the other JCS versions. Existing feeds
// keep their position.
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
		// JCS 1.3 and 1.3.3 share one relay log, so do not add it twice.
		if len(out) == 1 || out[len(out)-1] != f {
			out = append(out, f)
		}
	}
	return out
}

// wake wakes the goroutine that sends to the peer, so that it checks for new changes.
func (p *peer) wake() { sleep.Wake(p.poke) }
