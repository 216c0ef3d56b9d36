// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const diskPairPassword = "correct-horse-battery"

// A diskPair is the default cluster of two hosts with a password. Each host has its state directory on its own ext4.
type diskPair struct {
	*process.Cluster
	disks            map[*process.Host]*lab.Disk
	primary, replica *process.Host
}

func startDiskPair(t *testing.T) *diskPair {
	lab.Long(t)
	p := &diskPair{Cluster: process.New(t, process.Options{Program: binary}), disks: map[*process.Host]*lab.Disk{}}
	for _, h := range p.Hosts {
		p.disks[h] = h.MountDisk(h.Path("state"))
		h.Env = append(h.Env, "STATE_DIRECTORY="+h.Path("state"))
	}
	invitation := p.Hosts[0].Invite()
	p.Hosts[0].Boot()
	p.Hosts[1].Type(invitation)
	p.Hosts[1].Boot()
	p.awaitHealthy()
	for _, disk := range p.disks {
		_, err := os.Stat(disk.Path("lateral.data/view.json")) // the data must really be on this disk
		must(t, err)
	}
	p.replica.Type("echo " + diskPairPassword + " | lateral config set requirepass -")
	return p
}

// awaitHealthy waits until the replica is in sync, and notes the roles.
func (p *diskPair) awaitHealthy() {
	p.T.Helper()
	p.AwaitMesh()
	for _, h := range p.Hosts {
		h.AwaitHealthy()
	}
	p.primary = p.AwaitPrimary()
	p.replica = p.After(p.primary)
}

func (p *diskPair) client(h *process.Host) *respconn.Conn {
	p.T.Helper()
	client := h.Client()
	client.Until("OK", "AUTH", diskPairPassword)
	return client
}

// uploadBytes is more than all files that a new host has replaced, such as view.json. Their blocks
// keep their space in a full pool, so a smaller write may reuse them and be synced successfully.
const uploadBytes = 1 << 20

// upload is a value that a host with a full pool cannot sync.
var upload = strings.Repeat("x", uploadBytes)

// cutPower simulates a power failure: no further data reaches the host's disk or its peer.
func (p *diskPair) cutPower(h *process.Host) {
	p.T.Helper()
	h.Pause()
	p.disks[h].CutPower()
	h.PowerOff()
}

// powerOn boots the machine of a host whose service has ended, and starts the service without waiting for it.
func (p *diskPair) powerOn(h *process.Host) {
	p.T.Helper()
	p.disks[h].Reboot()
	must(p.T, os.RemoveAll(h.Path("run")))
	h.CableIn()
	h.Launch()
}

// expectOrders checks that the counter "orders" is at least acknowledged on every host.
func (p *diskPair) expectOrders(acknowledged int64) {
	p.T.Helper()
	for _, h := range p.Hosts {
		reply := p.client(h).Do("GET", "orders")
		if kept, _ := strconv.ParseInt(reply, 10, 64); kept < acknowledged {
			p.T.Fatalf("%d increments were acknowledged, and %s has %s", acknowledged, h.Name, reply)
		}
	}
}

// An incrementer sends INCR continuously, so that some writes are acknowledged just before any simulated
// power failure.
type incrementer struct {
	t            testing.TB
	client       *respconn.Conn
	acknowledged atomic.Int64 // the highest reply
	done         chan struct{}
}

// increment starts an incrementer on a host. It runs until stop, or until its connection fails.
func (p *diskPair) increment(h *process.Host) *incrementer {
	in := &incrementer{t: p.T, client: p.client(h), done: make(chan struct{})}
	go in.run()
	p.T.Cleanup(func() { in.stop() })
	in.awaitMore()
	return in
}

func (in *incrementer) run() {
	defer close(in.done)
	for {
		reply := in.client.Try("INCR orders")
		if reply == "" {
			return
		}
		n, err := strconv.ParseInt(strings.TrimPrefix(reply, "#"), 10, 64)
		if err != nil || n <= in.acknowledged.Load() {
			in.t.Errorf("INCR returns %s after %d", reply, in.acknowledged.Load())
			return
		}
		in.acknowledged.Store(n)
	}
}

// awaitMore waits for another hundred acknowledgements.
func (in *incrementer) awaitMore() {
	in.t.Helper()
	want := in.acknowledged.Load() + 100
	lab.Eventually(in.t, lab.MaxWait, func() error {
		if got := in.acknowledged.Load(); got < want {
			return fmt.Errorf("the counter is at %d, want %d", got, want)
		}
		return nil
	})
}

// stop returns the highest value that was acknowledged.
func (in *incrementer) stop() int64 {
	in.client.Close()
	<-in.done
	return in.acknowledged.Load()
}

//ci:release
func TestPowerLossInAHealthyCluster(t *testing.T) {
	p := startDiskPair(t)
	for _, role := range []string{"primary", "replica"} {
		victim := map[string]*process.Host{"primary": p.primary, "replica": p.replica}[role]
		t.Log("the", role, "loses its power")
		writes := p.increment(p.replica)
		p.cutPower(victim)
		p.powerOn(victim)
		p.awaitHealthy()
		p.expectOrders(writes.stop())
	}
}

// The primary has the only copy of its latest writes when its power fails, so it must have synced them.
//
//ci:release
func TestPowerLossWhileTheReplicaIsDown(t *testing.T) {
	for _, c := range []struct {
		name     string
		end      func(*process.Host)
		restarts bool // the replica is starting again when the power fails
	}{
		{"stopped", (*process.Host).Stop, false},
		{"killed", (*process.Host).Kill, false},
		{"restarting", (*process.Host).Stop, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := startDiskPair(t)
			p.increment(p.replica).stop()
			writes := p.increment(p.primary)
			c.end(p.replica)
			writes.awaitMore()
			if c.restarts {
				p.replica.Launch()
			}
			p.cutPower(p.primary)
			p.powerOn(p.primary)
			if !c.restarts {
				p.replica.Launch()
			}
			p.awaitHealthy()
			p.expectOrders(writes.stop())
		})
	}
}

// Writes acknowledged after a failed fsync survive a reboot. The test fills both volumes, stops or
// kills the services, frees the space and restarts them.
func TestRebootAfterAFailedSync(t *testing.T) {
	for name, signal := range map[string]syscall.Signal{"stop": syscall.SIGTERM, "kill": syscall.SIGKILL} {
		t.Run(name, func(t *testing.T) {
			p := startDiskPair(t)
			for _, h := range p.Hosts {
				p.disks[h].FillPool()
			}
			p.client(p.replica).Send("SET", "upload", upload) // no disk can store the write, so it gets no reply
			for _, h := range p.Hosts {
				h.AwaitReport("status", 1, "disk")
			}
			for _, h := range p.Hosts {
				h.Proc.Signal(signal)
			}
			for _, h := range p.Hosts {
				h.AwaitExit()
				p.disks[h].FreePool()
			}
			for _, h := range p.Hosts {
				h.Launch()
			}
			p.awaitHealthy()

			acknowledged := p.increment(p.replica).stop()
			p.replica.Stop()
			p.primary.Stop()
			for _, h := range p.Hosts {
				p.powerOn(h)
			}
			p.awaitHealthy()
			p.expectOrders(acknowledged)
		})
	}
}
