// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// TestLongWalks checks for stale reads in random sequences that are too long for the exhaustive search.
func TestLongWalks(t *testing.T) {
	for seed := range uint64(lab.Count(1000, 50_000)) {
		random, path := rand.New(rand.NewPCG(seed, 0)), []int{}
		for range 60 {
			next := random.IntN(len(steps))
			if next >= len(steps)-4 && random.IntN(4) > 0 { // faults are rarer than messages
				next = 7 + random.IntN(2)
			}
			path = append(path, next)
		}
		replay(t, 1+int(seed%3), path)
	}
}

func TestLongValueArrivesInParts(t *testing.T) {
	for _, size := range []int{partSize - 10, partSize, 3*partSize + 1, MaxValue} {
		w := newWorld(10)
		text := strings.Repeat("0123456789", size/10+1)[:size]
		w.directory.Grant(process, "R", "k", 0, []byte(text))
		for _, message := range w.down.queue {
			if len(message) > partSize {
				t.Errorf("message size = %d, want at most partSize", len(message))
			}
		}
		w.deliverAll()
		if got, local := w.read("k"); !local || got != text {
			t.Errorf("%d of %d bytes have arrived", len(got), size)
		}
	}
}

func TestUnreachableHolderGetsNoFurtherLease(t *testing.T) {
	w := newWorld(10)
	w.grant("a")
	w.down.cut = true
	w.write("a", 0)
	for range 12 {
		w.now += lease / 10
		w.holder.Renew(w.now)
		w.deliverAll()
		w.reconcile()
	}
	if w.directory.Barrier() < 1 {
		t.Error("the write still waits")
	}
}

func TestFullDirectoryKeepsGranting(t *testing.T) {
	const limit = 64
	w := newWorld(limit)
	for i := range 1000 {
		granted := w.directory.Grant(process, "R", fmt.Sprint(i), 0, []byte("v"))
		w.deliverAll()
		if entries := w.directory.Entries(); !granted || entries > limit || entries != len(w.store) {
			t.Fatalf("key %d: granted %v; %d entries, and %d keys are held", i, granted, entries, len(w.store))
		}
	}
}

func TestAbsentKeysAreBounded(t *testing.T) {
	w := newWorld(100)
	for i := range 10 {
		w.grant(fmt.Sprint(i))
	}
	w.deliverAll()
	if held, entries := w.holder.Len(), w.directory.Entries(); held != w.store.MaxAbsent() || entries != held {
		t.Errorf("holder has %d absent keys and directory has %d, want MaxAbsent in both", held, entries)
	}
}

func TestInvalidationGoesOnlyToHolders(t *testing.T) {
	const hosts = 200
	var d Directory
	var listed []cache.NodeID
	pipes := map[cache.NodeID]*pipe{}
	for host := range cache.NodeID(hosts) {
		listed, pipes[host] = append(listed, host), new(pipe)
	}
	linked := true
	reconcile := func(now Time) {
		d.Reconcile(now, Terms{lease, now + lease, listed, 1000}, func(cache.NodeID) bool { return linked }, func(cache.NodeID) bool { return false })
	}
	d.Begin(func() Time { return 1 }, lease, nil)
	reconcile(1)
	for host, p := range pipes {
		must(d.Receive(1, 0, host, p, string([]byte{renewMessage, 1, 1, 0})))
		d.Grant(host, "R", fmt.Sprint(int(host%3)), 0, nil)
		p.queue = nil
	}
	done := 0
	d.Invalidate("R", "0", &Wait{Done: func() { done++ }})
	for host, p := range pipes {
		if invalidated := len(p.queue) == 1; invalidated != (host%3 == 0) || done > 0 {
			t.Fatalf("host %d is sent %q; the wait has ended %d times", host, p.queue, done)
		}
	}
	for host, p := range pipes {
		must(d.Receive(1, 0, host, p, string(appendKeyMessage(nil, releaseMessage, 1, fingerprintOf("R", "0")))))
	}
	linked = false
	reconcile(2 * lease)
	if done != 1 || d.Entries() != 0 || d.Active() {
		t.Errorf("the wait has ended %d times, and %d entries outlast the leases; want 1 and 0", done, d.Entries())
	}
}

func FuzzMessages(f *testing.F) {
	w := newWorld(10)
	w.grant("a")
	w.write("a", 0)
	w.holder.Renew(w.now)
	f.Add(w.down.queue[0], w.up.queue[0])
	f.Add(w.down.queue[1], string(appendKeyMessage(nil, releaseMessage, 1, 5)))
	f.Fuzz(func(t *testing.T, down, up string) {
		w := newWorld(10)
		w.holder.Receive(w.now, down)
		w.directory.Receive(w.now, 0, process, w.down, up)
		w.write("a", 0)
		checkProgress(t, w, nil)
	})
}
