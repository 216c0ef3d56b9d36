// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"lateral/internal/cluster/invitation"
	"lateral/internal/db/replication/view"
	"lateral/internal/testutil/memfs"
)

// These are the kinds of disk faults.
const (
	fullDisk    = "full"
	hangingDisk = "hanging"
	failingDisk = "failing"
)

const (
	// peersName is a DNS name that resolves to the current addresses of all hosts, like the Helm
	// chart's headless service.
	peersName = "peers.sim.test"
	// stopTimeout is when a service manager kills a process that does not stop.
	stopTimeout = 15 * time.Second
)

// A survivalHost is the state of one host in flavour survival. Only the plan's steps change the
// first group of fields, while holding survivalRun.state. That mutex guards all access to the
// second group.
type survivalHost struct {
	number  int
	life    *incarnation // the latest; nil before the first
	client  *prober      // client of that incarnation; nil on a witness
	left    bool         // it has left the cluster for good
	dark    bool         // its power is off, so that its address does not answer
	side    int          // side of a partition; only hosts on the same side reach each other
	links   linkFault
	trouble string // the fault of its disk, or ""
	backup  *memfs.Disk
	stopped sync.WaitGroup

	stopping bool
	id       view.HostID // 0 until its disk holds a host ID
	moved    bool        // it has a new address, and has not been admitted with it
	copyState
	backedUp copyState
}

func (h *survivalHost) runs() bool { return h.life != nil && !h.life.leaving.Load() }

func (h *survivalHost) String() string { return fmt.Sprint("h", h.number) }

// canStore reports whether the host's disk can store a vote, which even a full disk can.
func (h *survivalHost) canStore() bool { return h.trouble == "" || h.trouble == fullDisk }

// addSite adds a host with an empty disk and an invitation.
func (s *survivalRun) addSite() *survivalHost {
	h := &survivalHost{number: len(s.sites)}
	s.invite(h)
	s.setDisk(h.number, memfs.New())
	s.change(func() { s.sites = append(s.sites, h) })
	s.wire()
	return h
}

func (s *survivalRun) invite(h *survivalHost) {
	var inviters []string
	light := s.p.isLight(h.number) // give a light host no other light host's address, or the two would link
	for _, o := range s.where(func(o *survivalHost) bool { return !o.left && o != h && !(light && s.p.isLight(o.number)) }) {
		inviters = append(inviters, netip.AddrPortFrom(s.hosts[o.number].addr, invitation.DefaultPort).String())
	}
	if s.p.Set.Named && !light {
		inviters = []string{fmt.Sprint(peersName, ":", invitation.DefaultPort)}
	}
	s.hosts[h.number].invitedBy = inviters
}

// wire updates the simulated network and DNS to match the state of the hosts.
func (s *survivalRun) wire() {
	var listed []netip.Addr
	for _, h := range s.sites[1:] {
		from := s.hosts[h.number].addr
		if !h.left {
			listed = append(listed, from)
		}
		for _, old := range s.retired {
			s.net.Partition(from, old)
		}
		for _, o := range s.sites[1:h.number] {
			s.wirePair(h, o)
		}
	}
	s.net.Name(peersName, listed...)
}

func (s *survivalRun) wirePair(h, o *survivalHost) {
	a, b := s.hosts[h.number].addr, s.hosts[o.number].addr
	blockedOut, blockedIn := s.wireDirection(h, o), s.wireDirection(o, h)
	apart := h.dark || o.dark || h.side != o.side
	switch {
	case apart, blockedOut && blockedIn:
		s.net.Partition(a, b)
	case blockedOut:
		s.net.Block(a, b)
		s.net.Unblock(b, a)
	case blockedIn:
		s.net.Block(b, a)
		s.net.Unblock(a, b)
	default:
		s.net.Heal(a, b)
	}
}

// rewire applies a change to the hosts' state, records it as a fault, and updates the network.
func (s *survivalRun) rewire(change func()) {
	s.change(change)
	s.harmed = s.now()
	s.wire()
}

func (s *survivalRun) heal() {
	s.repairLinks()
	s.change(func() {
		for _, h := range s.sites[1:] {
			h.side = 0
		}
	})
	s.wire()
}

func (s *survivalRun) boot(h *survivalHost) {
	s.change(func() { h.dark = false })
	s.wire()
	if err := s.start(h.number); err != nil {
		s.reportViolation("start %d: %v", h.number, err)
		return
	}
	l := s.at(h.number)
	id, client := l.replicator().Self(), s.startProber(l)
	s.change(func() {
		h.life, h.client, h.id = l, client, id
		h.loaded, h.seen = h.holds, nil
	})
}

// up restarts a host that is down, with the given choice of disk and address. A restart repairs a
// hanging or failing disk, but not a full one.
func (s *survivalRun) up(h *survivalHost, disk, address string) {
	h.stopped.Wait()
	<-h.life.gone
	s.note(fmt.Sprint("up of ", h))
	hasOthers := len(s.where(func(o *survivalHost) bool { return o != h && s.isListed(o) && !s.p.isWitness(o.number) })) > 0
	switch {
	case disk == "old" && h.backup != nil:
		s.change(func() { s.wasSetBack = true })
		s.replaceDisk(h, h.backup, h.backedUp)
	case disk == "empty" && hasOthers: // erasing the only host with data would leave no cluster
		// A removed host needs a new invitation, because no host dials it any more, and the hosts
		// in its old invitation may all be gone.
		if s.isRemoved(h) {
			s.invite(h)
		}
		s.replaceDisk(h, memfs.New(), copyState{})
	case !h.canStore():
		s.cure(h)
	}
	if address == "new" {
		s.retired = append(s.retired, s.hosts[h.number].addr)
		s.hosts[h.number].addr = netip.AddrFrom4([4]byte{198, 18, byte(len(s.retired)), byte(h.number)})
		s.change(func() { h.moved = !s.p.Set.Named })
	}
	s.boot(h)
}

func (s *survivalRun) replaceDisk(h *survivalHost, disk *memfs.Disk, state copyState) {
	s.setDisk(h.number, disk)
	s.change(func() {
		h.trouble, h.backup, h.copyState = "", nil, state
		s.excuseUnheld()
	})
}

// down terminates a host's node. A clean stop continues in the background.
func (s *survivalRun) down(h *survivalHost, how string) {
	l := h.life
	s.observe()
	l.leaving.Store(true)
	s.harmed = s.now()
	if how == "stop" {
		s.change(func() { h.stopping = true })
		h.stopped.Go(func() { s.stop(h) })
		return
	}
	if how == "crash" {
		s.rewire(func() { h.dark = true })
	}
	s.noteEnd(h, how)
	s.endService(l, how)
	if how == "crash" {
		s.failPower(l)
	}
}

func (s *survivalRun) stop(h *survivalHost) {
	l, disk := h.life, s.power.disks[h.number]
	kill := time.AfterFunc(stopTimeout, disk.Kill)
	s.endService(l, "stop")
	<-l.gone
	inTime := kill.Stop()
	if inTime && l.closed == nil {
		s.noteEnd(h, "stop")
	} else {
		s.noteEnd(h, "exit")
	}
	disk.Kill() // a write may still hang
	s.observe()
	s.change(func() { h.stopping = false })
}

func (s *survivalRun) spoil(h *survivalHost, trouble string) {
	if h.trouble != "" {
		return
	}
	s.change(func() { h.trouble = trouble })
	switch disk := s.power.disks[h.number]; trouble {
	case fullDisk:
		disk.SetCapacity(1) // so that it stays full when the node removes a file
	case hangingDisk:
		disk.Hang()
	default:
		disk.SetFailure(syscall.EIO)
	}
}

func (s *survivalRun) repair() {
	for _, h := range s.where(func(h *survivalHost) bool { return h.trouble != "" }) {
		s.cure(h)
	}
}

func (s *survivalRun) cure(h *survivalHost) {
	disk := s.power.disks[h.number]
	s.change(func() {
		s.noteDiskFault(h)
		h.trouble = ""
		if h.behind.to == never {
			h.behind.to = s.now() + cureTime
		}
	})
	disk.Repair()
}

// leave simulates lateral leave. If the request is refused, the host stays in the cluster.
func (s *survivalRun) leave(h *survivalHost) {
	if h.trouble == hangingDisk { // the command would hang too
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx(), stopTimeout)
	defer cancel()
	err := h.life.node.Leave(ctx)
	s.note(fmt.Sprint("leave: ", err))
	s.observe()
	if removed := s.where(s.isRemoved); slices.Contains(removed, h) {
		s.retire(h)
	}
}

// retire stops a host permanently.
func (s *survivalRun) retire(h *survivalHost) {
	if h.runs() {
		s.down(h, "stop")
	}
	h.stopped.Wait()
	s.rewire(func() { h.left = true })
}

// expel simulates lateral remove on the primary, preferably for a host that is down. The removed
// host may be started again later.
func (s *survivalRun) expel(index int) {
	primary := pickOf(s.named("primary"), 0)
	h := pickOf(s.off(), index)
	if h == nil {
		h = pickOf(s.running(), index)
	}
	if primary == nil || h == primary {
		return
	}
	_, err := primary.life.node.RemoveHost(s.ctx(), h.String())
	s.note(fmt.Sprint("removal of ", h, ": ", err))
	s.harmed = s.now()
}

func (s *survivalRun) isListed(h *survivalHost) bool { return h.id != 0 && s.newest.Host(h.id).ID != 0 }
func (s *survivalRun) isRemoved(h *survivalHost) bool {
	return s.newest.HasRemoved(h.id) && !s.newest.HasDismissed(h.id)
}
