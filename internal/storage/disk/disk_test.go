// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	goleak.VerifyTestMain(m)
}

const t0 = 1_700_000_000_000

func config(t testing.TB) Config {
	return Config{Dir: filepath.Join(t.TempDir(), "r"), Region: "r", MaxElements: -1, MaxQueued: 5000, Retention: 24 * time.Hour,
		Now: func() time.Time { return time.UnixMilli(t0).Add(time.Hour) }, Log: slog.New(slog.NewTextHandler(io.Discard, nil))}
}

// start opens a disk and runs it until stop is called, or the test ends.
func start(t testing.TB, c Config) (d *Disk, stop func()) {
	d = Open(c)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); d.Run(ctx) }()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return d, stop
}

func at(ms int) cache.Stamp { return cache.StampAt(t0+int64(ms), 7) }

func element(key, value string, ms int) cache.Element {
	return cache.Element{Key: key, Value: cache.Value{Bytes: value}, Attr: &cache.DefaultAttributes, Stamp: at(ms), Accessed: t0 + int64(ms)}
}

func putOf(key, value string, ms int) cache.Change {
	return cache.Change{Op: cache.Put, Region: "r", Element: element(key, value, ms)}
}

func removeOf(op cache.Op, key string, ms int) cache.Change {
	return cache.Change{Op: op, Region: "r", Element: cache.Element{Key: key, Stamp: at(ms), State: cache.Tombstone}}
}

func flush(t testing.TB, d *Disk) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := d.Flush(ctx); err != nil {
		t.Fatal(err)
	}
}

// expectValue checks the value that Fetch returns for key. An empty value means that the key must be
// missing.
func expectValue(t rapid.TB, d *Disk, key, value string) {
	t.Helper()
	e, ok, err := d.Fetch(context.Background(), "r", key)
	if err != nil || ok != (value != "") || e.Value.Bytes != value {
		t.Errorf("Fetch(%q) = %q, %v, %v; want %q", key, e.Value.Bytes, ok, err, value)
	}
}

func TestElementsSurviveReopening(t *testing.T) {
	t.Parallel()
	c := config(t)
	d, stop := start(t, c)
	for i := range 3000 {
		d.Note(putOf(fmt.Sprint("k", i), fmt.Sprint("v", i), i/10))
	}
	expectValue(t, d, "k7", "v7") // from the queue or from the file
	d.Note(removeOf(cache.Remove, "k8", 400))
	expectValue(t, d, "k8", "")
	flush(t, d)
	expectValue(t, d, "k7", "v7")
	expectValue(t, d, "k8", "")
	st := d.Status()
	if !st.Works || st.Elements != 2999 || st.Written != 3000 && st.Written != 2999 || st.Queued != 0 {
		t.Errorf("status = %+v, want a working disk with 2999 elements written and an empty queue", st)
	}
	stop()
	d, _ = start(t, c)
	expectValue(t, d, "k2999", "v2999")
	expectValue(t, d, "k8", "")
	if st := d.Status(); st.Elements != 2999 || st.Bytes == 0 || st.FileBytes == 0 {
		t.Errorf("status after reopening = %+v, want 2999 elements and non-zero sizes", st)
	}
}

// Keys that are empty or too long for the file are dropped without losing the other writes in their
// batch.
func TestLongKeys(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("k", 40_000) // valid in memory, but over bbolt's key size limit
	for _, byStamp := range []bool{false, true} {
		c := config(t)
		c.ByStamp, c.unsynced = byStamp, true
		d := Open(c)
		d.Note(putOf("k", "v", 1))
		d.write()
		d.Note(putOf(long, "v", 2))
		d.Note(putOf("", "v", 2))
		d.Note(removeOf(cache.Remove, long+"2", 2))
		d.Note(putOf("k2", "v", 2))
		d.write()
		expectValue(t, d, "k", "v")
		expectValue(t, d, "k2", "v")
		expectValue(t, d, long, "")
		if st := d.Status(); st.Harmed > 0 || st.Lost != 2 || st.Elements != 2 {
			t.Errorf("ByStamp=%t: status = %+v, want 2 elements, 2 lost and no damage", byStamp, st)
		}
		d.Note(removeOf(cache.Remove, long+":", 3)) // a prefix removal, whose tombstone is too long to store with ByStamp
		d.Note(putOf("after", "v", 4))
		d.write()
		expectValue(t, d, "after", "v")
		if st := d.Status(); st.Harmed > 0 || (st.Wiped == 1) != byStamp || !st.Works {
			t.Errorf("ByStamp=%t: status = %+v, want a working, undamaged disk, wiped only with ByStamp", byStamp, st)
		}
		d.Close()
	}
}
