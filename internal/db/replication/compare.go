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

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/replica"
)

// Copies are compared by content, one region at a time. The primary puts a mark into the log, at which every current
// copy takes an image of the region. Each sums its image while the writes go on, and the followers send their sums.
//
// A follower that differs from the primary is refilled. If most copies agree with each other against the primary,
// the primary hands over, and is then refilled itself. Of two copies the primary's counts.

const (
	// The pause between two comparisons in the background grows with the data, so that they take a constant share of the CPU.
	minComparePause = 10 * time.Minute
	pausePerKey     = time.Millisecond
	// maxSumWait bounds the wait for a follower's sum after the primary has its own.
	maxSumWait = 5 * time.Minute
)

// A Sum stands for the content of a region.
type Sum struct {
	Keys, Hash uint64
	Known      bool // false if the copy may rightly differ, as with a tier
}

// A Comparison is the result for one region, by the names of hosts.
type Comparison struct {
	Equal     []string `json:"equal,omitempty"`     // they have the content that counts
	Differing []string `json:"differing,omitempty"` // they are being refilled
}

// Comparisons has the comparison that is under way, and begins those in the background. core.mu does not guard turn.
type Comparisons struct {
	core     *core
	ticks    *Ticks
	reads    *Reads
	calls    *Calls
	lead     *Lead
	executor *Executor

	permit chan struct{} // has room for one, which the primary takes for each

	lastID uint64
	sums   map[cache.NodeID]Sum // of the one with lastID, by process

	running bool      // in the background
	lastAt  time.Time // of the last there

	outvoted string // the region in which most copies differ from this one; "" if none
}

// Compare has the primary compare the current copies of a region. The result is empty if there is nothing to compare,
// and if the primary declines, as it does for a witness.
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
		text, _ := json.Marshal(c.compare(string(r.Payload))) // texts cannot fail
		return text
	})
}

// reconcile begins a comparison in the background when that is due.
func (c *Comparisons) reconcile(now time.Time) {
	if c.running || !c.reads.Current() {
		return
	}
	switch {
	case c.outvoted != "" && c.core.followed.complete: // the next primary is to find it too
		c.compareInBackground(c.outvoted)
		c.outvoted = ""
	case !c.core.Acts() || len(c.lead.replicas) == 0:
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
			c.Compare(c.core.runCtx, region) // it reports what it finds, and one that fails is made up for by the next
		}
		c.core.mu.Lock()
		defer c.core.mu.Unlock()
		c.running = false
	})
}

// compare runs on the primary.
func (c *Comparisons) compare(region string) Comparison {
	c.permit <- struct{}{}
	defer func() { <-c.permit }()
	id, asked := c.begin()
	if len(asked) == 0 {
		return Comparison{}
	}
	term, sum := c.takeSnapshot(id, region)
	if term == nil {
		return Comparison{}
	}
	c.lead.flushLog()
	own := sum()
	if !own.Known {
		return Comparison{}
	}
	c.core.awaitView(term.Context(), maxSumWait, func() bool {
		return !slices.ContainsFunc(asked, func(a comparedReplica) bool {
			_, answered := c.sums[a.process]
			return !answered && c.stillFollows(a) != nil
		})
	})
	c.core.mu.Lock()
	defer c.core.mu.Unlock()
	if !term.Lasts() {
		return Comparison{}
	}
	return c.compareSums(region, own, asked)
}

// An comparedReplica is a follower as it was when the mark was logged.
type comparedReplica struct {
	process      cache.NodeID
	subscription uint64
}

// stillFollows returns nil if the copy has been left out since, or has subscribed anew.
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
	c.lastID, c.sums = c.lastID+1, map[cache.NodeID]Sum{}
	for process, f := range c.lead.replicas {
		if f.listed && f.feed != nil {
			asked = append(asked, comparedReplica{process, f.subscription})
		}
	}
	return c.lastID, asked
}

// takeSnapshot takes the primary's image. The term is nil if this host does not act, or cannot be compared.
func (c *Comparisons) takeSnapshot(id uint64, region string) (*Term, func() Sum) {
	c.core.commandLock.Lock()
	defer c.core.commandLock.Unlock()
	term := c.executor.Enter()
	if term == nil {
		return nil, nil
	}
	defer c.executor.Leave()
	now := max(c.core.config.Now().UnixMilli(), c.ticks.reached.Load()) // no copy has removed what expires later
	mark := binary.BigEndian.AppendUint64([]byte{replica.CompareMark}, uint64(c.core.config.Node))
	mark = binary.AppendUvarint(binary.AppendUvarint(mark, id), uint64(now))
	sum := c.core.host.Copy.Snapshot(region, now, func() { c.core.appendMark(string(mark) + region) })
	if sum == nil {
		return nil, nil
	}
	return term, sum
}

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
	right, database := own, strings.TrimPrefix(region, "RespDB") // a Redis user knows the number
	for sum, n := range votes {
		if 2*n > len(sums)+1 {
			right = sum
		}
	}
	if right == own {
		result.Equal = []string{c.core.host.Name}
	} else {
		c.core.config.Logger.Error("the content of this host differs from that of most others; it hands over, and is refilled", "region", database)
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
		c.core.config.Logger.Error("the content of a host differs, as by a fault of its memory", "host", name, "region", database, "keys", sum.Keys, "expected_keys", right.Keys)
		c.lead.requireFullSync(f, fmt.Errorf("its content of database %s differs", database))
	}
	slices.Sort(result.Equal)
	slices.Sort(result.Differing)
	return result
}

// Compare takes a follower's image. A mark that an earlier primary has logged has no reader any more.
func (t subscriptionTarget) Compare(mark string) {
	in := valuecodec.Reader{Rest: mark[1:]}
	primary, id, now := cache.NodeID(in.Uint64()), in.Uvarint64(), int64(in.Uvarint64())
	t.core.mu.Lock()
	link, awaited := t.core.followed.link, t.epoch.Process == primary
	t.core.mu.Unlock()
	if in.Bad != "" || link == nil || !awaited {
		return
	}
	var sum func() Sum
	if _, partial := t.core.log.Position(); !partial {
		t.core.commandLock.RLock()
		sum = t.core.host.Copy.Snapshot(in.Rest, now, func() {})
		t.core.commandLock.RUnlock()
	}
	go func() {
		var s Sum
		if sum != nil {
			s = sum()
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
