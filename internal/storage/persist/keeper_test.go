// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/testutil/memfs"
)

// A testKeeper records the last chain of files that it was given. While busy is set, it reports a
// change in progress.
type testKeeper struct {
	busy  atomic.Bool
	chain atomic.Pointer[Chain]
}

func (k *testKeeper) Collect() bool { return !k.busy.Load() }

func (k *testKeeper) Keep(_ bool, files func() (Chain, error)) {
	chain, _ := files()
	k.chain.Store(&chain)
}

func TestKeeperGetsTheFilesBeforeTheyAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k testKeeper
		fsys := memfs.New().Mount()
		fsys.MkdirAll(dir)
		s := New(Config{FS: fsys, Dir: dir, MaxQueue: 1 << 20, Now: time.Now, Log: slog.New(slog.DiscardHandler), Keeper: &k,
			Notes: func() map[string]string { return nil }, Stable: func() uint64 { return 0 }, Bytes: func() int64 { return 0 },
			Snapshot: func(*Snapshot) error { return nil }})
		s.Load(nil)
		s.Start()
		defer s.Close()
		expect := func(behind bool, want ...string) {
			t.Helper()
			time.Sleep(2 * time.Second)
			chain := k.chain.Load()
			if chain.Behind != behind || !slices.EqualFunc(chain.Files, want, func(p Part, name string) bool { return p.Name == "0000000"+name }) {
				t.Errorf("chain = %+v, want files %v and Behind = %t", chain, want, behind)
			}
		}
		k.busy.Store(true)
		s.Compact()
		expect(false, "1.log", "2.log")
		s.queue.drop()
		expect(true, "1.log", "2.log")
		k.busy.Store(false)
		expect(false, "3.snapshot", "3.log")
	})
}
