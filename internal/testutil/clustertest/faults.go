// SPDX-License-Identifier: Apache-2.0

package clustertest

import (
	"syscall"
	"testing/synctest"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/memfs"
)

const (
	WholeDay         = 24 * time.Hour
	HousekeepingPass = 1100 * time.Millisecond
)

var DiskFaults = map[string]func(*memfs.Disk){
	"hangs":   (*memfs.Disk).Hang,
	"fails":   func(d *memfs.Disk) { d.SetFailure(syscall.EIO) },
	"is full": FillDisk,
}

// FillDisk first lets the hosts finish the work of this instant, so that no write of theirs races with the fault.
func FillDisk(d *memfs.Disk) {
	synctest.Wait()
	d.SetCapacity(1)
}

// MaxPause is the longest that a command may wait on a surviving host, with the default settings.
const MaxPause = 800 * time.Millisecond

// AfterStartup lets the time pass in which a host that has just started keeps its predecessor's promise.
func AfterStartup() { time.Sleep(3 * time.Second) }

// Silence cuts a host off for long enough to be suspected, but too briefly for its links to close.
func Silence(c *cluster.Cluster, host int, meanwhile func()) {
	began := time.Now()
	c.Isolate(host)
	meanwhile()
	time.Sleep(time.Until(began.Add(900 * time.Millisecond)))
	c.Heal()
	time.Sleep(3 * time.Second)
}

func PowerCycle(c *cluster.Cluster) {
	hosts := c.Running()
	c.PowerFail(hosts...)
	c.Boot(hosts...)
	for _, host := range hosts {
		c.AwaitReady(host)
	}
}

func TakeOver(c *cluster.Cluster, host int) {
	c.T.Helper()
	_, err := c.Nodes[host].Takeover(c.T.Context(), true)
	if err != nil {
		c.T.Fatal(err)
	}
}

// Settle sleeps long enough for messages in flight to arrive over links with the default delay.
func Settle() { time.Sleep(10 * cluster.Hop) }

// Crash isolates hosts before killing them, so that their peers cannot tell the crash from a partition.
func Crash(c *cluster.Cluster, hosts ...int) {
	for _, host := range hosts {
		c.Isolate(host)
		c.Kill(host)
	}
}
