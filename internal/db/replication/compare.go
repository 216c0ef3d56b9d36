// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/replica"
)

// The hosts' data is compared one region at a time. The primary appends a mark to the log, and
// every in-sync host takes a snapshot of the region when it reaches the mark. Each host computes a
// checksum of its snapshot while writes continue, and the replicas send their checksums to the
// primary.
//
// A replica that differs from the primary gets a full sync. If a majority of the hosts agree with
// each other but not with the primary, the primary hands over and then gets a full sync itself.
// With only two hosts, the primary's data wins.

const (
	// The pause between two background comparisons is pausePerKey for each key, and at least
	// minComparePause. Comparisons thus take a constant share of the CPU as the data grows.
	minComparePause = 10 * time.Minute
	pausePerKey     = time.Millisecond
	// maxSumWait limits how long the primary waits for the replicas' checksums after it has
	// computed its own.
	maxSumWait = 5 * time.Minute
	// maxUnhurriedSum is how long a background comparison takes rests. A comparison that the operator
	// requests may have to wait for it.
	maxUnhurriedSum = 30 * time.Second
)

// backgroundBit is set in the ID of a comparison that nobody is waiting for.
const backgroundBit = 1 << 40

// pauseFor returns what a host calls between the steps of its checksum for the comparison id. All
// hosts compute their checksums at the same time, so at full speed every write would be delayed.
func pauseFor(ctx context.Context, id uint64) (pause func()) {
	if id&backgroundBit != 0 {
		return sleep.Resting(ctx, maxUnhurriedSum)
	}
	return sleep.Yield
}

// A Sum is the checksum of a region's content.
type Sum struct {
	Keys, Hash uint64
	Known      bool // false if the host's data may legitimately differ, as with a tier
}

// A Comparison is the result of comparing one region. It lists hosts by name.
type Comparison struct {
	Equal     []string `json:"equal,omitempty"`     // hosts that have the correct content
	Differing []string `json:"differing,omitempty"` // hosts that get a full sync
}

// Comparisons runs the comparisons on the primary, and schedules them in the background. core.mu
// guards all fields except permit.
type Comparisons struct {
	core     *core
	ticks    *Ticks
	reads    *Reads
	calls    *Calls
	lead     *Lead
	executor *Executor

	// permit is a semaphore of size 1, so that the primary runs one comparison at a time.
	permit chan struct{}

	lastID uint64
	sums   map[cache.NodeID]Sum // the checksums received for comparison lastID, by process

	running bool      // a background comparison is in progress
	lastAt  time.Time // when the pause before the next background comparison began

	outvoted string // the region in which this host differs from the majority, or ""
}

// Compare asks the primary to compare a region on all in-sync hosts. The result is empty if there
// is nothing to compare, or if the primary declines, as it does for a request from a witness.
func (c *Comparisons) Compare(ctx context.Context, region string) (result Comparison, err error) {
	reply, err := c.calls.Do(ctx, comparison, []byte(region))
	if errors.Is(err, ErrUnsuited) {
		return result, nil
	}
	if err != nil {
		return result, err
	}
	err = json.Unmarshal(reply, &result)
	return result, err
}

func (c *Comparisons) answer(r *Request) {
	r.AnswerAfter(func() []byte {
		text, _ := json.Marshal(c.compare(string(r.Payload))) // marshaling a Comparison cannot fail
		return text
	})
}

// reconcile starts a background comparison when one is due.
func (c *Comparisons) reconcile(now time.Time) {
	if c.running || !c.reads.HasLease() {
		return
	}
	switch {
	case c.outvoted != "" && c.core.followed.complete:
		// This host has given up the primary role because its data differs from the majority's. Ask
		// the new primary for a comparison, so that it detects the difference and sends a full
		// sync.
		c.compareInBackground(c.outvoted)
		c.outvoted = ""
	case !c.core.IsActivePrimary() || len(c.lead.replicas) == 0:
		c.lastAt = now
	case now.Sub(c.lastAt) >= minComparePause && now.Sub(c.lastAt) >= pausePerKey*time.Duration(c.core.host.Copy.Keys()):
		c.lastAt = now
		c.compareInBackground(c.core.host.Copy.Regions()...)
	}
}

func (c *Comparisons) compareInBackground(regions ...string) {
	c.running = true
	c.core.tasks.Go(func() {
		for _, region := range regions {
			// Compare logs the differences that it finds. If it fails, the next round makes up for
			// it.
			c.Compare(c.core.runCtx, region)
		}
		c.core.mu.Lock()
		defer c.core.mu.Unlock()
		c.running = false
	})
}

// compare runs one comparison on the primary, and returns the result.
func (c *Comparisons) compare(region string) Comparison {
	c.permit <- struct{}{}
	defer func() { <-c.permit }()
	id, asked := c.begin()
	if len(asked) == 0 {
		return Comparison{}
	}
	// Log the point at which all hosts take their snapshot. Send it before computing the local
	// checksum, so that the replicas compute theirs in parallel.
	term, sum := c.takeSnapshot(id, region)
	if term == nil {
		return Comparison{}
	}
	c.lead.flushLog()
	own := sum(pauseFor(term.Context(), id))
	if !own.Known {
		return Comparison{}
	}
	// Wait until every replica has either answered or stopped following.
	c.core.awaitView(term.Context(), maxSumWait, func() bool {
		return !slices.ContainsFunc(asked, func(a comparedReplica) bool {
			_, answered := c.sums[a.process]
			return !answered && c.stillFollows(a) != nil
		})
	})
	c.core.mu.Lock()
	defer c.core.mu.Unlock()
	if !term.IsActive() {
		return Comparison{}
	}
	return c.compareSums(region, own, asked)
}

// A comparedReplica identifies a replica and the subscription that it had when the comparison
// began.
type comparedReplica struct {
	process      cache.NodeID
	subscription uint64
}

// stillFollows returns the state of a compared replica, or nil if the replica is no longer in sync
// or has subscribed again since the comparison began.
func (c *Comparisons) stillFollows(a comparedReplica) *replicaState {
	f := c.lead.replicas[a.process]
	if f == nil || !f.listed || f.feed == nil || f.subscription != a.subscription {
		return nil
	}
	return f
}

func (c *Comparisons) begin() (id uint64, asked []comparedReplica) {
	c.core.mu.Lock()
	defer c.core.mu.Unlock()
	c.lastID, c.sums = (c.lastID&^backgroundBit)+1, map[cache.NodeID]Sum{}
	if c.running {
		c.lastID |= backgroundBit
	}
	for process, f := range c.lead.replicas {
		if f.listed && f.feed != nil {
			asked = append(asked, comparedReplica{process, f.subscription})
		}
	}
	return c.lastID, asked
}

// takeSnapshot takes the primary's snapshot, and appends the compare mark to the log at the same
// moment. It returns a function that computes the checksum. The term is nil if this host is not the
// active primary, or if its data cannot be compared.
func (c *Comparisons) takeSnapshot(id uint64, region string) (*Term, func(pause func()) Sum) {
	c.core.commandLock.Lock()
	defer c.core.commandLock.Unlock()
	term := c.executor.Enter()
	if term == nil {
		return nil, nil
	}
	defer c.executor.Leave()
	// All hosts leave the keys that have expired by this time out of their checksums. The time must
	// not be earlier than any at which a host has removed expired keys, or the checksums would
	// differ.
	now := max(c.core.config.Now().UnixMilli(), c.ticks.reached.Load())
	mark := binary.BigEndian.AppendUint64([]byte{replica.CompareMark}, uint64(c.core.config.Node))
	mark = binary.AppendUvarint(binary.AppendUvarint(mark, id), uint64(now))
	sum := c.core.host.Copy.Snapshot(region, now, func() { c.core.appendMark(string(mark) + region) })
	if sum == nil {
		return nil, nil
	}
	return term, sum
}

// compareSums determines the correct checksum, and starts the repair of every host that differs
// from it.
func (c *Comparisons) compareSums(region string, own Sum, asked []comparedReplica) (result Comparison) {
	sums := map[*replicaState]Sum{}
	votes := map[Sum]int{own: 1}
	for _, a := range asked {
		f, sum := c.stillFollows(a), c.sums[a.process]
		if f != nil && sum.Known {
			sums[f] = sum
			votes[sum]++
		}
	}
	// The primary's checksum is correct unless a majority agrees on another. Messages use the
	// database number, which is what a Redis user knows.
	right, database := own, strings.TrimPrefix(region, "RespDB")
	for sum, n := range votes {
		if 2*n > len(sums)+1 {
			right = sum
		}
	}
	if right == own {
		result.Equal = []string{c.core.host.Name}
	} else {
		// Setting outvoted clears view.Input.Preferred, which leads to the handover.
		c.core.config.Logger.Error("the content of this host differs from that of most other hosts; it steps down, and does a full sync", "region", database)
		result.Differing, c.outvoted = []string{c.core.host.Name}, region
		c.core.wake()
	}
	for f, sum := range sums {
		name := f.member.received.Name
		if sum == right {
			result.Equal = append(result.Equal, name)
			continue
		}
		result.Differing = append(result.Differing, name)
		c.core.config.Logger.Error("the content of a host differs, possibly because of faulty memory", "host", name, "region", database, "keys", sum.Keys, "expected_keys", right.Keys)
		c.lead.requireFullSync(f, fmt.Errorf("its content of database %s differs", database))
	}
	slices.Sort(result.Equal)
	slices.Sort(result.Differing)
	return result
}

// Compare is called when a replica reaches a comparison request in the log. It takes a snapshot,
// and sends the checksum to the primary from a new goroutine. It ignores a request from an earlier
// primary, since no host waits for that checksum.
func (t subscriptionTarget) Compare(mark string) {
	in := valuecodec.Reader{Rest: mark[1:]}
	primary, id, now := cache.NodeID(in.Uint64()), in.Uvarint64(), int64(in.Uvarint64())
	t.core.mu.Lock()
	link, awaited := t.core.followed.link, t.epoch.Process == primary
	t.core.mu.Unlock()
	if in.Bad != "" || link == nil || !awaited {
		return
	}
	var sum func(pause func()) Sum
	if _, partial := t.core.log.Position(); !partial {
		t.core.commandLock.RLock()
		sum = t.core.host.Copy.Snapshot(in.Rest, now, func() {})
		t.core.commandLock.RUnlock()
	}
	go func() {
		var s Sum
		if sum != nil {
			s = sum(pauseFor(t.core.runCtx, id))
		}
		message := binary.AppendUvarint(binary.AppendUvarint([]byte{sumMessage}, id), s.Keys)
		link.Send(append(binary.BigEndian.AppendUint64(message, s.Hash), byte(bit(s.Known))), true)
	}()
}

func (c *Comparisons) receiveSum(m *member, in *valuecodec.Reader) {
	id, sum := in.Uvarint64(), Sum{in.Uvarint64(), in.Uint64(), in.Byte() == 1}
	if in.Bad == "" && id == c.lastID && c.sums != nil {
		c.sums[m.process] = sum
		c.core.wake()
	}
}
