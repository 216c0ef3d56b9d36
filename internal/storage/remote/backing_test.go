// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
)

// primary is the Owner of a host that has just taken over.
type primary struct{ Owner }

func (primary) Term() context.Context { return context.Background() }

func evictTo(t *testing.T, tier *Tier, key string, size int) {
	e := cache.Element{Key: key, Value: cache.Value{Bytes: strings.Repeat("v", size)}, Attr: &cache.DefaultAttributes, Stamp: tier.c.Hear.Stamp()}
	if !tier.NeedsEvicted(&e) {
		t.Fatalf("%s is not written back", key)
	}
	tier.Note(cache.Change{Op: cache.Put, Element: e})
}

func TestReadsWaitForWriteBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tier := away(t, Config{MaxQueuedBytes: maxWriteBack})
		tier.c.Owner = primary{}
		evictTo(t, tier, "evicted", 2*maxWriteBack)
		tier.take()
		done := make(chan error, 1)
		go func() {
			_, _, err := tier.Fetch(t.Context(), "", "other")
			done <- err
		}()
		synctest.Wait()
		if len(done) > 0 {
			t.Fatal("the read has not waited")
		}
		evictTo(t, tier, "by another read", 2*maxWriteBack)
		tier.finish(newBatch())
		synctest.Wait()
		if len(done) == 0 {
			t.Fatal("the read still waits")
		}
		err := <-done
		if !errors.Is(err, ErrDown) {
			t.Errorf("the read has not gone to the server: %v", err)
		}
	})
}

func TestRefusedWriteBackIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tier := away(t, Config{MaxQueuedBytes: 3 * maxWriteBack})
		tier.c.Owner = primary{}
		for i, want := range []error{ErrDown, ErrDown, errQueueFull} { // ErrDown: the read has gone to the server
			evictTo(t, tier, fmt.Sprint(i), maxWriteBack)
			tier.take()
			tier.finish(tier.writing)
			_, _, err := tier.Fetch(t.Context(), "", "other")
			if !errors.Is(err, want) {
				t.Errorf("after %d evictions: %v, want %v", i+1, err, want)
			}
		}
	})
}

func TestWriteBackOfSmallKeys(t *testing.T) {
	now := time.Now()
	tier := away(t, Config{MaxQueued: 4, Now: func() time.Time { return now }})
	tier.c.Owner = primary{}
	expect := func(when string, wantBytes int64, wantWait time.Duration) {
		bytes, wait := tier.writeBack()
		if bytes != wantBytes || wait != wantWait {
			t.Errorf("%s: %d bytes and a wait of %v, want %d and %v", when, bytes, wait, wantBytes, wantWait)
		}
	}
	evictTo(t, tier, "a", 9)
	evictTo(t, tier, "a", 9)
	expect("one key twice", 10, 0)
	evictTo(t, tier, "b", 9)
	expect("half of MaxQueued", 20, writeBackWait)
	now = now.Add(writeBackWait)
	expect("a stalled writer", 20, 0)
	tier.wrote([]*cache.Element{{}})
	expect("a slow writer", 20, writeBackWait)
}

func TestDelegatedChangesAreNeitherReadNorWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tier := away(t, Config{})
		tier.c.Owner = primary{}
		removed := cache.Element{Key: "removed", Attr: &cache.DefaultAttributes, Stamp: tier.c.Hear.Stamp()}
		tier.Note(cache.Change{Op: cache.RemoveAll, Element: cache.Element{Stamp: tier.c.Hear.Stamp(), State: cache.Tombstone}})
		evictTo(t, tier, "under way", 1)
		tier.take()
		evictTo(t, tier, "queued", 1)
		flushed := make(chan error, 1)
		go func() { flushed <- tier.Flush(t.Context()) }()
		synctest.Wait()

		dropped := tier.Delegate()()
		err := <-flushed
		if !dropped || err != nil {
			t.Errorf("dropped: %v; the wait has ended with %v", dropped, err)
		}
		for _, key := range []string{"under way", "queued"} {
			_, _, err := tier.Fetch(t.Context(), "", key)
			if !errors.Is(err, ErrDown) || len(tier.unwritten(key)) > 0 {
				t.Errorf("%s is not read from the server alone: %v", key, err)
			}
		}
		tier.finish(tier.writing)
		if left := tier.Unwritten(); len(left) > 0 {
			t.Errorf("%d changes would be written again", len(left))
		}
		_, found, _ := tier.judge(removed)
		if found {
			t.Error("the removal of all keys is forgotten")
		}
	})
}

func TestDelegateKeepsTheChangesOfALaterTerm(t *testing.T) {
	tier := away(t, Config{})
	tier.c.Owner = primary{}
	written := tier.Delegate()
	evictTo(t, tier, "later", 1)
	dropped := written()
	if left := tier.Unwritten(); dropped || len(left) != 1 {
		t.Errorf("dropped: %v; %d changes are left, want 1", dropped, len(left))
	}
}
