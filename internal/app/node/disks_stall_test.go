// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A stalled disk writer makes the node unready, is logged and cannot block shutdown. The test stalls
// the writer in its clock call, during its first scan for expired elements.
//
//ci:race
func TestStalledDiskWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newServices(t), t.TempDir()
		var hangs atomic.Bool
		release := make(chan struct{})
		c.now = func(string) func() time.Time {
			return func() time.Time {
				if hangs.Load() && strings.Contains(string(debug.Stack()), "disk.(*Disk).Run") {
					<-release
				}
				return time.Now()
			}
		}
		c.own(1, onDisk(dir)...)
		c.put("1", "All", "k", "v")
		c.written("1", "All")
		hangs.Store(true)
		time.Sleep(31 * time.Second)
		hangs.Store(false)
		c.remove("1", "All", "k")
		time.Sleep(32 * time.Second)
		err := c.nodes["1"].Ready()
		if err == nil || !strings.Contains(err.Error(), "region All: disk DC: the writer has made no progress") {
			t.Errorf("readiness: %v", err)
		}
		if !c.logged("1", "the writer has made no progress") {
			t.Error("the stall is not logged")
		}
		began := time.Now()
		c.stop("1")
		if took := time.Since(began); took > 80*time.Second {
			t.Errorf("the stop took %s", took)
		}
		close(release)
		synctest.Wait()
		c.own(1, onDisk(dir)...)
		c.expect("1", "All", "k", "")
		c.close()
	})
}
