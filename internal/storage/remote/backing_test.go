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
