// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
)

// A joiningStore is a fake database that reassembles long values from the log records that they were split
// into.
type joiningStore struct {
	*store
	joiners map[string]*changelog.Joiner
	copied  int // counts values that were copied instead of being joined in place
}

func newJoiningStore() *joiningStore {
	return &joiningStore{store: newStore(8, 0), joiners: map[string]*changelog.Joiner{"r": {}, "s": {}}}
}

func (s *joiningStore) Apply(changes []Change, more func() []Change, _ string) error {
	for ; changes != nil; changes = more() {
		for _, c := range changes {
			if !changelog.IsPart(&c.Change) {
				continue
			}
			whole, err := s.joiners[c.Region].Add(&c.Element, c.Hash)
			if err != nil {
				return err
			}
			s.values[c.Region] = whole
			last := borrow.Bytes(c.Element.Value.Bytes)
			if whole != "" && &borrow.Bytes(whole)[len(whole)-len(last)] != &last[0] {
				s.copied++
			}
		}
	}
	return nil
}

// follow replicates a log up to the given index. It clears each frame after use, to expose retained references.
func (s *joiningStore) follow(t *testing.T, from *Log, upTo uint64) {
	feed, err := from.Resume(1, s.position())
	subscription := s.log.Subscribe(1, epoch, s)
	for more := true; more && err == nil; {
		more, err = feed.Next(upTo, 0, func(head, body []byte) {
			frame := slices.Concat(head, body)
			if err := subscription.Receive(borrow.String(frame)); err != nil {
				t.Fatal(err)
			}
			clear(frame)
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func longValueOf(region string) string { return strings.Repeat(region+"12", changelog.PartSize+7) }

// appendParts logs a long value for each of two regions. Each value is split into four records, and the
// records of the two values alternate.
func appendParts(l *Log) {
	var parts [4][]cache.Change
	for _, region := range []string{"r", "s"} {
		c, i := put("k", longValueOf(region)), 0
		c.Region = region
		changelog.Split(&c, func(part *cache.Change) bool {
			parts[i] = append(parts[i], *part)
			i++
			return true
		})
	}
	for _, part := range slices.Concat(parts[:]...) {
		l.Append(&part, string(changelog.AppendHead(nil, &part, 0, changelog.NoOwner)))
	}
}

// expectLongValues checks the values in s, and checks the log of s by replicating it to a third store.
func (s *joiningStore) expectLongValues(t *testing.T) {
	t.Helper()
	third := newJoiningStore()
	third.follow(t, s.log, s.log.Index())
	for region := range s.joiners {
		if want := "k" + longValueOf(region); s.values[region] != want || third.values[region] != want {
			t.Errorf("region %s has another value", region)
		}
	}
}

func TestReplicaHoldsALongValueOnce(t *testing.T) {
	for _, before := range []int{0, maxStaged - 1} {
		a, b := newStore(7, 0), newJoiningStore()
		a.mark(BeginMark)
		for range before {
			a.write("short", "v")
		}
		appendParts(a.log)
		a.mark(EndMark)
		b.follow(t, a.log, a.log.Index())
		b.expectLongValues(t)
		if b.copied > 0 {
			t.Errorf("after %d changes, %d values are copies of their parts", before, b.copied)
		}
	}
}

func TestPartsContinueInTheNextSubscription(t *testing.T) {
	a := newStore(7, 0)
	appendParts(a.log)
	for cut := range a.log.Index() {
		b := newJoiningStore()
		b.follow(t, a.log, cut)
		b.follow(t, a.log, a.log.Index())
		b.expectLongValues(t)
	}
}

func TestTrimKeepsNoEndOfALongValue(t *testing.T) {
	a := newStore(7, 8<<20)
	appendParts(a.log)
	a.log.Trim(4)
	if _, err := a.log.cursor(4); err != nil {
		t.Errorf("Trim dropped parts that a replica still needs: %v", err)
	}
	a.log.Trim(a.log.Index())
	if kept := a.log.BytesAfter(0); kept >= changelog.PartSize {
		t.Errorf("%d bytes are kept, want less than one part", kept)
	}
}
