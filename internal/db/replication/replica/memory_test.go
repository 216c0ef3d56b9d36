// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
)

// tryToFollow replicates the primary's log to s, and returns the subscription's first error.
func (s *store) tryToFollow(t *testing.T, primary *store) (failure error) {
	feed, err := primary.log.Resume(1, s.position())
	subscription := s.log.Subscribe(1, epoch, s)
	emit := func(head, body []byte) {
		if failure == nil {
			failure = subscription.Receive(string(slices.Concat(head, body)))
		}
	}
	for more := true; more && err == nil; {
		more, err = feed.Next(primary.log.Index(), 0, emit)
	}
	if err != nil {
		t.Fatal(err)
	}
	return failure
}

func (s *store) writeInParts(key string, form cache.Form, value string) {
	c := put(key, value)
	c.Element.Value.Form = form
	changelog.Split(&c, func(part *cache.Change) bool {
		s.log.Append(part, "")
		return true
	})
}

func TestSubscriptionChecksItsMemory(t *testing.T) {
	const free = 2 * MinRefusedSize
	patch := func(length int) string { return string(binary.AppendUvarint(nil, uint64(length))) }
	for name, c := range map[string]struct {
		write   func(s *store)
		refused bool
	}{
		"a value that fits": {func(s *store) { s.writeInParts("k", cache.FormBytes, strings.Repeat("v", free*3/4)) }, false},
		"a long value":      {func(s *store) { s.writeInParts("k", cache.FormBytes, strings.Repeat("v", free)) }, true},
		"members that do not fit beside their record": {func(s *store) {
			s.writeInParts("k", changelog.FormOperations, strings.Repeat("v", free/2))
			s.writeInParts("l", changelog.FormOperations, strings.Repeat("v", free*3/8))
		}, true},
		"many short values": {func(s *store) {
			for i := range free / 1000 {
				s.write(fmt.Sprint(i), strings.Repeat("v", 1000))
			}
		}, true},
		"a long value late in a long group": {func(s *store) {
			for i := range 2 * maxStaged {
				s.write(fmt.Sprint(i), "v")
			}
			s.writeInParts("k", cache.FormBytes, strings.Repeat("v", free))
		}, true},
		"many short patches": {func(s *store) {
			for i := range 1000 {
				s.writeInParts(fmt.Sprint(i), changelog.FormPatch, patch(free/500))
			}
		}, true},
		"copies of a value of the same group": {func(s *store) {
			s.writeInParts("k", cache.FormBytes, strings.Repeat("v", free/8))
			for i := range 10 {
				s.writeInParts(fmt.Sprint(i), changelog.FormCopy, "\x01r\x01k")
			}
		}, true},
		"patches of one key": {func(s *store) {
			for i := range 10 {
				s.writeInParts("k", changelog.FormPatch, patch(free/2+i))
			}
		}, false},
		"patches of many keys": {func(s *store) {
			for i := range 10 {
				s.writeInParts(fmt.Sprint(i), changelog.FormPatch, patch(free/2))
			}
		}, true},
	} {
		primary, replica := newStore(7, 8*free), newStore(8, 0)
		primary.write("before", "v")
		primary.mark(BeginMark)
		c.write(primary)
		primary.mark(EndMark)

		replica.free = free
		err := replica.tryToFollow(t, primary)
		if _, refused := errors.AsType[Refusal](err); refused != c.refused {
			t.Errorf("%s: error = %v, want refused = %v", name, err, c.refused)
		}
		if c.refused && (len(replica.values) != 1 || replica.log.Index() != 1) {
			t.Errorf("%s: after the refusal the replica has %d keys, and the log up to %d", name, len(replica.values), replica.log.Index())
		}
		replica.free = 0
		if err := replica.tryToFollow(t, primary); err != nil || replica.log.Index() != primary.log.Index() || len(replica.groups) != 1 {
			t.Errorf("%s: with enough memory the replica applies %d groups: %v", name, len(replica.groups), err)
		}
	}
}

// A string update that exceeds the replica's free memory is refused again after replication resumes, even
// though its first log records were accepted and only the last is resent.
func TestResumedSubscriptionRefusesTheSamePatch(t *testing.T) {
	const free = 2 * MinRefusedSize
	primary, replica := newStore(7, free), newStore(8, 0)
	primary.writeInParts("k", changelog.FormPatch, string(binary.AppendUvarint(nil, free))+strings.Repeat("v", free/4))
	replica.free = free
	for attempt := range 2 {
		if _, refused := errors.AsType[Refusal](replica.tryToFollow(t, primary)); !refused || replica.log.Index() == 0 {
			t.Errorf("attempt %d: refused %v, with the log up to %d", attempt, refused, replica.log.Index())
		}
	}
}

// A replica checks its memory while it applies a frame, because one frame can hold many writes that are each
// too small to be refused.
func TestSubscriptionChecksGrowthWithinAFrame(t *testing.T) {
	const maxKeys = 20
	for _, size := range []int{checkStep / 8, MinRefusedSize * 3 / 4} {
		primary, replica := newStore(7, checkStep), newStore(8, 0)
		for i := range 120 {
			primary.mark(BeginMark)
			primary.writeInParts(fmt.Sprint(i), changelog.FormPatch, string(binary.AppendUvarint(nil, uint64(size))))
			primary.mark(EndMark)
		}
		replica.maxKeys = maxKeys
		_, refused := errors.AsType[Refusal](replica.tryToFollow(t, primary))
		if most := maxKeys + 1 + checkStep/size; !refused || len(replica.values) > most {
			t.Errorf("values of %d bytes: refused = %t with %d keys, want a refusal with at most %d", size, refused, len(replica.values), most)
		}
	}
}
