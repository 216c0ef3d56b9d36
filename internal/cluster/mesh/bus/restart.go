// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// The subscribers of a node may outlast its process. They may stay connected only if they have missed no message,
// and only the peers know what was published meanwhile.
//
// So the process that stops asks each peer to record the topics of its further messages. The next process reports
// its subscribers, and then collects the records. Both requests follow the earlier records of their streams, so each
// message is delivered or recorded, and some are both. A peer without a record may have published anything.

// The requests of a restart. These are wire names, and 7ef80dee answers both with an empty text.
const (
	verbRecord  = "record"  // the reply is recordMark
	verbCollect = "collect" // the node that has asked to record; the reply is recordMark and the topics, or empty
	recordMark  = "+"
)

const (
	// A record is given up when its topics exceed so many bytes, or when no process has collected it in this time.
	maxRecordSize = 64 << 10
	recordTime    = 10 * time.Minute
	// repeatTime is how long a record stays after it was collected, since the reply may be lost with its link.
	repeatTime = 10 * time.Second
)

// A topicRecord has the topics of the messages that the subscribers of a restarting peer may have missed.
type topicRecord struct {
	subscribers subscriberCounts
	peers       []*peer // of this node, when the record began
	topics      map[Topic]bool
	size        int
}

// recordTopic is called for each message that this node publishes. Patterns are left to the collector, since
// matching may take long.
func (p *peer) recordTopic(t Topic) {
	r := p.record
	if r == nil || r.topics[t] {
		return
	}
	if a := r.subscribers.audience(t); a.direct == 0 && len(a.patterns) == 0 {
		return
	}
	r.topics[Topic{t.Kind, strings.Clone(t.Name)}] = true
	r.size += recordWeight + len(t.Name)
	if r.size > maxRecordSize {
		p.record = nil
	}
}

func (b *Bus) beginRecord(p *peer) (reply string) {
	p.record = &topicRecord{subscribers: p.subscribers, peers: slices.Clone(b.peers), topics: map[Topic]bool{}}
	b.dropRecordAfter(p, recordTime)
	return recordMark
}

func (b *Bus) dropRecordAfter(p *peer, d time.Duration) {
	time.AfterFunc(d, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		p.record = nil
	})
}

func (b *Bus) reportRecord(collector *peer, text string) (reply string) {
	node, _ := strconv.ParseUint(text, 10, 64) // no peer has the 0 of a malformed one
	p := b.peerOf(cache.NodeID(node))
	if p == nil || p.record == nil {
		return ""
	}
	b.dropRecordAfter(p, repeatTime)
	hasNoRecord := func(other *peer) bool {
		return other.mayPublish() && other != collector && !slices.Contains(p.record.peers, other)
	}
	if slices.ContainsFunc(b.peers, hasNoRecord) { // the collector may not have met it yet
		return ""
	}
	encoded := []byte(recordMark)
	for t := range p.record.topics {
		encoded = valuecodec.AppendText(encoded, t.encode())
	}
	return string(encoded)
}

func decodeRecord(reply string) (topics []Topic, ok bool) {
	var in valuecodec.Reader
	in.Rest, ok = strings.CutPrefix(reply, recordMark)
	for ok && in.Rest != "" {
		var t Topic
		t, ok = decodeTopic(in.Text()) // the text is empty if it is malformed
		topics = append(topics, t)
	}
	return topics, ok
}

// RecordMissed asks the peers to record what this node's subscribers miss from now on, and returns those that do.
// ok is false if another one may publish.
func (b *Bus) RecordMissed(ctx context.Context) (peers []cache.NodeID, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	replies, err := b.awaitReplies(ctx, b.ask(verbRecord, "", func(p *peer) bool { return p.mayPublish() && !p.isExcluded() }))
	for _, r := range replies {
		if r.Text == recordMark {
			peers = append(peers, r.Node)
		}
	}
	b.recorded = err == nil && b.servedOnlyBy(peers)
	return peers, b.recorded
}

// CollectMissed returns the topics that some peers have recorded for an earlier process. The subscribers that it has
// handed over must have been reported. ok is false if they may have missed other messages too.
func (b *Bus) CollectMissed(ctx context.Context, earlier cache.NodeID, peers []cache.NodeID) (missed []Topic, ok bool) {
	for _, node := range peers {
		topics, complete := decodeRecord(b.askForRecord(ctx, node, earlier))
		if !complete {
			return nil, false
		}
		missed = append(missed, topics...)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return missed, b.servedOnlyBy(peers)
}

// askForRecord returns "" if ctx ends first. It repeats the request, since two nodes that dial each other drop one link.
func (b *Bus) askForRecord(ctx context.Context, node, earlier cache.NodeID) (reply string) {
	for ctx.Err() == nil {
		b.awaitServer(ctx, node)
		replies, _ := b.Ask(ctx, node, verbCollect, strconv.FormatUint(uint64(earlier), 10))
		if len(replies) > 0 {
			return replies[0].Text
		}
	}
	return ""
}

func (b *Bus) awaitServer(ctx context.Context, node cache.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.awaitLocked(ctx, func() bool {
		p := b.peerOf(node)
		return p != nil && p.linked() && p.serves
	})
}

// servedOnlyBy reports whether no other node is known that may publish.
func (b *Bus) servedOnlyBy(nodes []cache.NodeID) bool {
	isOther := func(p *peer) bool {
		return p.mayPublish() && !p.isExcluded() && !p.left && !p.ended && !slices.Contains(nodes, p.node)
	}
	return len(b.legacyLinks) == 0 && !slices.ContainsFunc(b.peers, isOther)
}
