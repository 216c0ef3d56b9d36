// SPDX-License-Identifier: Apache-2.0

//go:build ci

package dashboard

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// limited configures two regions: Pages, whose keys have a TTL and can be evicted, and Jobs, whose
// keys have no TTL.
const limited = `jcs.default=
jcs.default.cacheattributes.MaxObjects=100000
jcs.region.Pages=
jcs.region.Pages.elementattributes.IsEternal=false
jcs.region.Pages.elementattributes.MaxLifeSeconds=3600
jcs.region.Jobs=
jcs.region.Jobs.elementattributes.IsEternal=true
`

// newLimited starts one service without peers, which has the smallest memory limit.
func newLimited(t *testing.T) *live {
	t.Helper()
	dir, err := os.MkdirTemp("", "ld") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	host := &loopback.Host{Name: "web1", Dir: dir, Runtime: dir}
	service := &loopback.Proc{Host: host, Service: "shop", Program: "lateral", Args: []string{"--maxmemory", "32M"}}
	l := &live{t: t, Site: &loopback.Site{Dir: dir, Procs: []*loopback.Proc{service}}}
	runtime.LockOSThread() // child processes are killed when the thread that started them exits
	t.Cleanup(func() {
		l.Close()
		runtime.UnlockOSThread()
	})
	if err := os.Mkdir(filepath.Join(dir, "shop"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "shop", "cache.ccf"), []byte(limited), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := service.Start(); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, maxWait, func() error { return service.Client().Alive(t.Context()) })
	return l
}

// When memory is full, the first page shows a banner. It says whether keys are evicted or writes are
// refused, and which region is largest.
func TestDashboardMemoryIsFull(t *testing.T) {
	b := chromium(t)
	l := newLimited(t)
	d := l.showcase()
	p := b.tab()
	p.open(d.url(), 1280, 900, false, false)
	p.wait(verdictText + `.includes("Single node") && !document.querySelector(".banner.memory")`)
	// fill writes to a region until the banner contains text. The number of writes needed varies with
	// heap fragmentation.
	fill := func(region, text string) {
		t.Helper()
		value := cache.Value{Bytes: strings.Repeat("x", 128<<10)}
		written := 0
		lab.Eventually(t, maxWait, func() error {
			for range 32 {
				written++
				put := cache.Command{Op: cache.Put, Region: region, Key: fmt.Sprint("k", written), Value: value}
				if _, err := l.Procs[0].Do(t.Context(), put); err != nil && !errors.Is(err, cache.ErrMemory) {
					t.Fatal(err)
				}
			}
			var shown string
			err := p.eval(`document.querySelector("#notes").textContent`, &shown)
			if !strings.HasPrefix(shown, "Memory is full") || !strings.Contains(shown, text) || !strings.Contains(shown, "most of it is in "+region) {
				return errors.Join(err, fmt.Errorf("the notes are %q", shown))
			}
			return nil
		})
	}

	fill("Pages", "web1/shop: memory is full, and the keys of caches are evicted; data takes")
	p.run(`document.querySelector("#notes summary").click()`)
	fill("Jobs", "web1/shop: memory is full and nothing can be evicted, so writes are refused; data takes")
	p.wait(`document.querySelector(".banner.memory")?.checkVisibility()`)
	clean(t, p, d)
}
