// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// Concurrent reads and writes stay correct while the file is compacted repeatedly.
func TestReadsAndWritesDuringCompactions(t *testing.T) {
	lab.Slow(t)
	t.Parallel()
	c := config(t)
	c.CompactAtRemovals, c.unsynced, c.ByStamp = 500, true, true
	d, stop := start(t, c)
	const keys = 3 * compactChunk
	for i := range keys {
		d.Note(putOf(fmt.Sprint("k", i), fmt.Sprint(i, "-0"), 1))
		if i%1000 == 999 {
			flush(t, d)
		}
	}
	d.Note(putOf("same", "v", 1))               // never written again
	d.Note(removeOf(cache.RemoveGroup, "g", 1)) // compaction must also copy range tombstones
	var all sync.WaitGroup
	last := make([]int, keys) // the last round that changed each key; even rounds remove
	done := make(chan struct{})
	all.Go(func() {
		r := rand.New(rand.NewPCG(1, 1))
		for {
			select {
			case <-done:
				return
			default:
			}
			i := r.IntN(keys)
			e, ok, err := d.Fetch(t.Context(), "r", fmt.Sprint("k", i))
			if err != nil || ok && !strings.HasPrefix(e.Value.Bytes, fmt.Sprint(i, "-")) {
				t.Errorf("Fetch(k%d) = %q, %v; want a miss or a value of that key", i, e.Value.Bytes, err)
				return
			}
		}
	})
	r := rand.New(rand.NewPCG(2, 2))
	for round := 1; d.Status().Packed < 3 && round < 3000; round++ {
		for range 100 {
			i := r.IntN(keys)
			last[i] = round
			if round%2 == 0 {
				d.Note(removeOf(cache.Remove, fmt.Sprint("k", i), 1+round))
			} else {
				d.Note(putOf(fmt.Sprint("k", i), fmt.Sprint(i, "-", round), 1+round))
			}
		}
		flush(t, d)
	}
	close(done)
	all.Wait()
	if st := d.Status(); st.Packed < 3 || st.Harmed > 0 {
		t.Errorf("status = %+v, want at least 3 compactions and no damage", st)
	}
	stop()
	d, _ = start(t, c)
	for i, round := range last {
		want := ""
		if round%2 == 1 || round == 0 {
			want = fmt.Sprint(i, "-", round)
		}
		expectValue(t, d, fmt.Sprint("k", i), want)
	}
	if st := d.Status(); st.Harmed > 0 {
		t.Errorf("status after reopening = %+v, want no damage", st)
	}
}

// A hookContext calls a function on every call to Err. Compaction calls Err between chunks.
type hookContext struct {
	context.Context
	do func()
}

func (b hookContext) Err() error {
	b.do()
	return nil
}

// Compaction blocks neither writes nor reads from the file or the queue.
func TestCompactionDoesNotBlockReads(t *testing.T) {
	t.Parallel()
	c := config(t)
	c.unsynced = true
	d := Open(c)
	for i := range 3 * compactChunk {
		d.Note(putOf(fmt.Sprint("k", i), "v", 1))
		if i%compactChunk == compactChunk-1 {
			d.write()
		}
	}
	parts := 0
	d.compact(hookContext{t.Context(), func() {
		parts++
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			expectValue(t, d, "k7", "v")
			d.Note(putOf(fmt.Sprint("meanwhile", parts), "v", 2))
			expectValue(t, d, fmt.Sprint("meanwhile", parts), "v")
			d.Status()
		}()
		select {
		case <-answered:
		case <-time.After(30 * time.Second):
			panic("a get waits for the packing to end")
		}
	}})
	if st := d.Status(); parts < 3 || st.Packed != 1 {
		t.Errorf("%d chunks, status %+v; want one compaction of at least 3 chunks", parts, st)
	}
	d.write()
	d.Close()
	d = Open(c)
	for i := range parts {
		expectValue(t, d, fmt.Sprint("meanwhile", i+1), "v")
	}
	d.Close()
}

// If the disk is wiped during a compaction, the records that were already copied do not come back.
func TestWipeDuringCompaction(t *testing.T) {
	t.Parallel()
	c := config(t)
	c.unsynced = true
	d := Open(c)
	for i := range 3 * compactChunk {
		d.Note(putOf(fmt.Sprint("k", i), "old", 1))
		if i%compactChunk == compactChunk-1 {
			d.write()
		}
	}
	parts := 0
	d.compact(hookContext{t.Context(), func() {
		if parts++; parts == 1 {
			d.Wipe()
			d.Note(putOf("new", "v", 2))
		}
	}})
	listed := func() (keys []string) {
		d.Each([]string{""}, func(e *cache.Element) bool { keys = append(keys, e.Key); return true })
		return keys
	}
	if got := listed(); len(got) != 1 || got[0] != "new" {
		t.Errorf("Each listed %d keys, want only the key new", len(got))
	}
	d.compact(t.Context())
	if st := d.Status(); st.Packed != 1 || st.Elements != 1 || st.Harmed > 0 {
		t.Errorf("status = %+v, want one compaction, one element and no damage", st)
	}
	d.Close()
	d = Open(c)
	if got, st := listed(), d.Status(); len(got) != 1 || st.Elements != 1 || st.Harmed > 0 {
		t.Errorf("after reopening: %d keys, status %+v; want one key and no damage", len(got), st)
	}
	d.Close()
}

// With CompactOnClose, Close compacts a mostly empty file. Open deletes the temporary file of an
// interrupted compaction.
func TestCompactOnClose(t *testing.T) {
	t.Parallel()
	for _, packs := range []bool{false, true} {
		c := config(t)
		c.unsynced, c.CompactOnClose = true, packs
		d := Open(c)
		for i := range 24 {
			d.Note(putOf(fmt.Sprint("k", i), strings.Repeat("v", 1<<20), 1))
		}
		d.write()
		for i := range 20 {
			d.Note(removeOf(cache.Remove, fmt.Sprint("k", i), 2))
		}
		d.Close()
		if err := os.WriteFile(d.file(compactSuffix), []byte("half of one"), 0o600); err != nil {
			t.Fatal(err)
		}
		d = Open(c)
		if st := d.Status(); st.Elements != 4 || st.Harmed > 0 || (st.FileBytes < 24<<20) != packs {
			t.Errorf("CompactOnClose=%t: status = %+v, want 4 elements, no damage, and a smaller file only if set", packs, st)
		}
		if _, err := os.Stat(d.file(compactSuffix)); !os.IsNotExist(err) {
			t.Errorf("Stat of the leftover compaction file = %v, want not found", err)
		}
		d.Close()
	}
}

// Listing and compaction read a few MB at a time, even with large records. Disk.Each returns only
// the live keys with the requested prefix.
func TestFileIsReadInChunks(t *testing.T) {
	t.Parallel()
	c := config(t)
	c.unsynced, c.ByStamp = true, true
	d := Open(c)
	defer d.Close()
	for i := range 10 {
		d.Note(putOf(fmt.Sprintf("k%02d", i), strings.Repeat("v", 1<<20), 1))
		d.Note(putOf(fmt.Sprintf("small%02d", i), "v", 1))
	}
	d.write()
	d.Note(putOf("k99", "v", 2)) // stays in the write queue, not yet in the file
	d.Note(putOf("l", "v", 2))
	d.Note(removeOf(cache.Remove, "k07", 2))
	if part, at := d.readChunk("", ""); len(part) > partBytes>>20+1 || at == "" {
		t.Errorf("readChunk returned %d records of 1 MB, want about partBytes and a position to continue from", len(part))
	}
	parts := 0
	d.compact(hookContext{t.Context(), func() { parts++ }})
	if st := d.Status(); parts < 3 || st.Packed != 1 {
		t.Errorf("%d chunks, status %+v; want one compaction of at least 3 chunks", parts, st)
	}
	for prefix, want := range map[string]int{"": 21, "k": 10, "k0": 9, "small": 10, "l": 1, "x": 0} {
		n := 0
		d.Each([]string{prefix}, func(e *cache.Element) bool {
			if n++; !strings.HasPrefix(e.Key, prefix) || e.Key == "k07" {
				t.Errorf("Each returned %q, want only live keys with prefix %q", e.Key, prefix)
			}
			return true
		})
		if n != want {
			t.Errorf("%q: %d keys, want %d", prefix, n, want)
		}
	}
}
