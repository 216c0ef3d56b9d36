// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/order/replica"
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

// comparisons is the state of this host's part. Order.mu guards all but turn.
type comparisons struct {
	turn chan struct{} // has room for one, which the primary takes for each

	lastID uint64
	sums   map[cache.NodeID]Sum // of the one with lastID, by process

	running bool      // in the background
	lastAt  time.Time // of the last there

	outvoted string // the region in which most copies differ from this one; "" if none
}

// Compare has the primary compare the current copies of a region. The result is empty if there is nothing to compare,
// and if the primary is of 7ef80dee.
func (o *Order) Compare(ctx context.Context, region string) (c Comparison, err error) {
	reply, err := o.Do(ctx, comparison, []byte(region))
	if errors.Is(err, errUnsuited) {
		return c, nil
	}
	if err != nil {
		return c, err
	}
	err = json.Unmarshal(reply, &c)
	return c, err
}

func (o *Order) answerComparison(r *Request) {
	r.AnswerAfter(func() []byte {
		text, _ := json.Marshal(o.compare(string(r.Payload))) // texts cannot fail
		return text
	})
}

// reviewComparisons begins one in the background when that is due.
func (o *Order) reviewComparisons(now time.Time) {
	c := &o.comparisons
	if c.running || !o.Current() {
		return
	}
	switch {
	case c.outvoted != "" && o.following.whole: // the next primary is to find it too
		o.compareInBackground(c.outvoted)
		c.outvoted = ""
	case !o.Acts() || len(o.followers) == 0:
		c.lastAt = now
	case now.Sub(c.lastAt) >= minComparePause && now.Sub(c.lastAt) >= pausePerKey*time.Duration(o.host.Copy.Keys()):
		c.lastAt = now
		o.compareInBackground(o.host.Copy.Regions()...)
	}
}

func (o *Order) compareInBackground(regions ...string) {
	o.comparisons.running = true
	o.tasks.Go(func() {
		for _, region := range regions {
			o.Compare(o.life, region) // it reports what it finds, and one that fails is made up for by the next
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		o.comparisons.running = false
	})
}

// compare runs on the primary.
func (o *Order) compare(region string) Comparison {
	c := &o.comparisons
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	id, asked := o.beginComparison()
	if len(asked) == 0 {
		return Comparison{}
	}
	term, sum := o.markComparison(id, region)
	if term == nil {
		return Comparison{}
	}
	o.flushLog()
	own := sum()
	if !own.Known {
		return Comparison{}
	}
	o.awaitView(term.Context(), maxSumWait, func() bool {
		return !slices.ContainsFunc(asked, func(a askedCopy) bool {
			_, answered := c.sums[a.process]
			return !answered && o.stillFollows(a) != nil
		})
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	if !term.Lasts() {
		return Comparison{}
	}
	return o.judgeSums(region, own, asked)
}

// An askedCopy is a follower as it was when the mark was logged.
type askedCopy struct {
	process      cache.NodeID
	subscription uint64
}

// stillFollows returns nil if the copy has been left out since, or has subscribed anew.
func (o *Order) stillFollows(a askedCopy) *follower {
	f := o.followers[a.process]
	if f == nil || !f.listed || f.feed == nil || f.subscription != a.subscription {
		return nil
	}
	return f
}

func (o *Order) beginComparison() (id uint64, asked []askedCopy) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &o.comparisons
	c.lastID, c.sums = c.lastID+1, map[cache.NodeID]Sum{}
	for process, f := range o.followers {
		if f.listed && f.feed != nil && f.member.state.Compares {
			asked = append(asked, askedCopy{process, f.subscription})
		}
	}
	return c.lastID, asked
}

// markComparison takes the primary's image. The term is nil if this host does not act, or cannot be compared.
func (o *Order) markComparison(id uint64, region string) (*Term, func() Sum) {
	o.gate.Lock()
	defer o.gate.Unlock()
	term := o.Enter()
	if term == nil {
		return nil, nil
	}
	defer o.Leave()
	now := max(o.config.Now().UnixMilli(), o.ticks.reached.Load()) // no copy has removed what expires later
	mark := binary.BigEndian.AppendUint64([]byte{replica.CompareMark}, uint64(o.config.Node))
	mark = binary.AppendUvarint(binary.AppendUvarint(mark, id), uint64(now))
	sum := o.host.Copy.Image(region, now, func() { o.mark(string(mark) + region) })
	if sum == nil {
		return nil, nil
	}
	return term, sum
}

func (o *Order) judgeSums(region string, own Sum, asked []askedCopy) (result Comparison) {
	sums := map[*follower]Sum{}
	votes := map[Sum]int{own: 1}
	for _, a := range asked {
		f, sum := o.stillFollows(a), o.comparisons.sums[a.process]
		if f != nil && sum.Known {
			sums[f] = sum
			votes[sum]++
		}
	}
	right := own
	for sum, n := range votes {
		if 2*n > len(sums)+1 {
			right = sum
		}
	}
	if right == own {
		result.Equal = []string{o.host.Name}
	} else {
		o.config.Logger.Error("the content of this host differs from that of most others; it hands over, and is refilled", "region", region)
		result.Differing, o.comparisons.outvoted = []string{o.host.Name}, region
		o.wake()
	}
	for f, sum := range sums {
		name := f.member.received.Name
		if sum == right {
			result.Equal = append(result.Equal, name)
			continue
		}
		result.Differing = append(result.Differing, name)
		o.config.Logger.Error("the content of a host differs, as by a fault of its memory", "host", name, "region", region, "keys", sum.Keys, "expected_keys", right.Keys)
		o.loseFeed(f, fmt.Errorf("its content of %s differs", region))
	}
	slices.Sort(result.Equal)
	slices.Sort(result.Differing)
	return result
}

// Compare takes a follower's image. A mark that an earlier primary has logged has no reader any more.
func (t target) Compare(mark string) {
	in := valuecodec.Reader{Rest: mark[1:]}
	primary, id, now := cache.NodeID(in.Uint64()), in.Uvarint64(), int64(in.Uvarint64())
	t.mu.Lock()
	link, awaited := t.following.link, t.following.epoch.Process == primary
	t.mu.Unlock()
	if in.Bad != "" || link == nil || !awaited {
		return
	}
	var sum func() Sum
	if _, partial := t.log.Position(); !partial {
		t.gate.RLock()
		sum = t.host.Copy.Image(in.Rest, now, func() {})
		t.gate.RUnlock()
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

func (o *Order) receiveSum(m *member, in *valuecodec.Reader) {
	c := &o.comparisons
	id, sum := in.Uvarint64(), Sum{in.Uvarint64(), in.Uint64(), in.Byte() == 1}
	if in.Bad == "" && id == c.lastID && c.sums != nil {
		c.sums[m.process] = sum
		o.wake()
	}
}
