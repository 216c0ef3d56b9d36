// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
)

// printLosses lists the changes that could not be sent to Java nodes. It limits the number of rows, and explains only
// the kinds of loss that occurred.
func TestLosses(t *testing.T) {
	now := time.Unix(1e9, 0)
	e := cache.EndpointStatus{Endpoint: "LTCP", Relayed: []cache.Relayed{{From: "jcs-1.3", To: "jcs-3", Changes: 12}, {From: "jcs-3", To: "jcs-1.3", Changes: 3}},
		JavaLosses: []cache.JavaLoss{{Kind: cache.LossUntold, To: "jcs-3", Region: "User", Why: "a key that is not UTF-8", Count: 4, Key: "k\x1b[2J", Last: now.Add(-time.Minute)}}}
	for i := range 25 {
		e.JavaLosses = append(e.JavaLosses, cache.JavaLoss{Kind: cache.LossClass, From: "jcs-1.3", To: "jcs-3", Region: "User", Class: fmt.Sprint("com.example.C", i), Why: "only who has this class can read it", Count: 3, Key: "k", Last: now})
	}
	var b bytes.Buffer
	printLosses((&console.Screen{Writer: &b}), &e, now)
	out := b.String()
	for _, want := range []string{
		"    bridge: changes relayed: jcs-1.3 → jcs-3 12, jcs-3 → jcs-1.3 3\n",
		"untold  lateral → jcs-3  User        4  -                a key that is not UTF-8              k�[2J     1m0s ago\n",
		"class   jcs-1.3 → jcs-3  User        3  com.example.C0   only who has this class can read it  k         0s ago\n",
		"      and 5 more: --json\n", "      not sent: ", "      class: ",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if strings.Contains(out, "rejected") || strings.Contains(out, "C20") {
		t.Errorf("want no unused loss kind and no row over the limit:\n%s", out)
	}
	b.Reset()
	if printLosses((&console.Screen{Writer: &b}), &cache.EndpointStatus{}, now); b.Len() > 0 {
		t.Errorf("output without losses = %q, want none", b.String())
	}
}

// stats and top show the size that counts against a database's limit, as lateral status does.
func TestSizeWithLimit(t *testing.T) {
	st := cache.Status{Regions: []cache.RegionStatus{{Region: "RespDB1", Mode: "ordered", Elements: 9, Bytes: 1 << 10, Stats: cache.Stats{Hits: 5, AuxHits: 2, Misses: 3}}},
		Memory: cache.MemoryStatus{Regions: []cache.RegionMemory{{Region: "RespDB1", Data: 4 << 10, Size: 2 << 10, Limit: 3 << 10}}}}
	var stats bytes.Buffer
	printRegions(&console.Screen{Writer: &stats}, &st)
	if got := strings.Join(strings.Fields(stats.String()), " "); !strings.Contains(got, " 9 2.0 KiB of 3.0 KiB 7 1 ") {
		t.Errorf("stats, with 7 hits and 1 miss: %s", got)
	}
	f := topFrame{sortColumn: columnOf("bytes")}
	sample := looks(0, 0)
	sample.nodes = []cache.Status{st}
	if top := f.draw(sample, nil); !bytes.Contains(top, []byte("2.0 KiB of 3.0 KiB")) {
		t.Errorf("top lacks 2.0 KiB of 3.0 KiB:\n%s", top)
	}
}
