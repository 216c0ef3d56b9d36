// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"fmt"
	"syscall"
	"testing"
)

// A host whose thin volume is still full starts, reports the disk, and serves clients. What it has
// acknowledged survives a reboot once the volume has free space again.
func TestStartOnAFullThinVolume(t *testing.T) {
	p := startDiskPair(t)
	full := p.primary
	p.disks[full].FillPool()
	p.client(p.replica).Expect("OK", "SET", "upload", upload)
	full.AwaitOutput("status", 1, syscall.ENOSPC.Error())
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		full.Proc.Signal(signal)
		full.AwaitExit()
		full.Launch()
		full.AwaitOutput("status", 1, syscall.ENOSPC.Error())
		p.client(full).Until(fmt.Sprint("#", uploadBytes), "STRLEN", "upload")
	}
	acknowledged := p.increment(full).stop()

	p.disks[full].FreePool()
	p.awaitHealthy()
	p.After(full).Stop()
	full.Stop()
	for _, h := range p.Hosts {
		p.powerOn(h)
	}
	p.awaitHealthy()
	p.expectOrders(acknowledged)
}
