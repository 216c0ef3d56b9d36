// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"container/heap"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A Wire describes a faulty cable that delays, drops and duplicates frames in both directions. The
// frames pass through the test process, so it works on kernels without netem.
type Wire struct {
	Delay  time.Duration
	Jitter time.Duration // the largest random extra delay of a frame; causes reordering
	Lose   int           // the percentage of frames that are dropped
	Twice  int           // the percentage of frames that are duplicated
}

// maxOnWire is the number of frames that one direction can hold. Further frames are dropped, as in
// a switch.
const maxOnWire = 4096

// Wire inserts a faulty cable between the host and the bridge, until Lab.Heal.
func (h *Host) Wire(w Wire) {
	h.lab.t.Helper()
	if err := h.lab.bridge.doErr(func() (err error) {
		h.wire, err = h.openWire(w)
		return err
	}); err != nil {
		h.lab.t.Fatalf("%s: wire: %v", h.Name, err)
	}
}

// A wire implements a faulty cable. The host's port moves to a second bridge, each of the two
// bridges gets a tap device, and the wire copies frames between the taps. Going through bridges
// makes the kernel fill in the checksums that it would otherwise leave to the hardware.
type wire struct {
	host  *Host
	taps  [2]*os.File
	loops sync.WaitGroup
	stop  chan struct{}
}

func (h *Host) openWire(w Wire) (_ *wire, err error) {
	if h.wire != nil {
		return nil, errors.New("there is one already")
	}
	x := &wire{host: h, stop: make(chan struct{})}
	side := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: fmt.Sprintf("side%d", h.n)}, MulticastSnooping: new(bool)}
	defer func() {
		if err != nil {
			err = errors.Join(err, x.close())
		}
	}()
	if err := netlink.LinkAdd(side); err != nil {
		return nil, err
	}
	for i, bridge := range []string{"br0", side.Name} {
		name := fmt.Sprintf("tap%d.%d", i, h.n)
		if x.taps[i], err = openTap(name); err != nil {
			return nil, err
		}
		if err := plugInto(name, bridge); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(netlink.LinkSetUp(side), plugInto(h.port(), side.Name)); err != nil {
		return nil, err
	}
	x.loops.Go(func() { x.carry(w, x.taps[0], x.taps[1]) })
	x.loops.Go(func() { x.carry(w, x.taps[1], x.taps[0]) })
	return x, nil
}

// openTap creates a tap device in the calling thread's namespace. Closing the file removes the
// device.
func openTap(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	req, err := unix.NewIfreq(name)
	if err == nil {
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("tap %s: %w", name, err), unix.Close(fd))
	}
	// The descriptor is non-blocking and already attached to the tap, so the runtime's poller can
	// manage it.
	return os.NewFile(uintptr(fd), name), nil
}

// plugInto attaches an interface to a bridge and brings the interface up.
func plugInto(port, bridge string) error {
	l, err := netlink.LinkByName(port)
	if err != nil {
		return err
	}
	b, err := netlink.LinkByName(bridge)
	if err != nil {
		return err
	}
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+port+"/disable_ipv6", []byte("1"), 0)
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+bridge+"/disable_ipv6", []byte("1"), 0)
	return errors.Join(netlink.LinkSetMaster(l, b), netlink.LinkSetUp(l))
}

// close removes the wire and reconnects the host directly to the lab's bridge.
func (x *wire) close() error {
	errs := []error{plugInto(x.host.port(), "br0")}
	close(x.stop)
	for _, f := range x.taps {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	x.loops.Wait()
	if l, err := netlink.LinkByName(fmt.Sprintf("side%d", x.host.n)); err == nil {
		errs = append(errs, netlink.LinkDel(l))
	}
	return errors.Join(errs...)
}

// carry copies frames from one tap to the other, applying the faults in w.
func (x *wire) carry(w Wire, from, to *os.File) {
	frames := make(chan []byte)
	// Read in a separate goroutine, so that the loop below can wait for both new frames and the
	// timer.
	x.loops.Go(func() {
		defer close(frames)
		buf := make([]byte, maxFrame)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return // closed
			}
			select {
			case frames <- append([]byte(nil), buf[:n]...):
			case <-x.stop:
				return
			}
		}
	})
	var way frameQueue
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case f, ok := <-frames:
			if !ok {
				return
			}
			way.enqueue(w, f, time.Now())
		case <-timer.C:
		}
		for len(way) > 0 && !time.Now().Before(way[0].at) {
			// If the tap rejects the frame, the frame is lost, as it could be on a real cable.
			_, _ = to.Write(heap.Pop(&way).(delayedFrame).frame)
		}
		if len(way) > 0 {
			timer.Reset(time.Until(way[0].at))
		}
	}
}

// enqueue schedules a frame for delivery. Depending on w, it may instead drop the frame or schedule
// it twice.
func (o *frameQueue) enqueue(w Wire, f []byte, now time.Time) {
	times := 1
	switch p := rand.IntN(100); {
	case p < w.Lose || len(*o) >= maxOnWire:
		return
	case p < w.Lose+w.Twice:
		times = 2
	}
	for range times {
		at := now.Add(w.Delay)
		if w.Jitter > 0 {
			at = at.Add(rand.N(w.Jitter))
		}
		heap.Push(o, delayedFrame{at, f})
	}
}

// A frameQueue is a min-heap of frames, ordered by delivery time.
type frameQueue []delayedFrame

type delayedFrame struct {
	at    time.Time
	frame []byte
}

func (o frameQueue) Len() int           { return len(o) }
func (o frameQueue) Less(i, j int) bool { return o[i].at.Before(o[j].at) }
func (o frameQueue) Swap(i, j int)      { o[i], o[j] = o[j], o[i] }
func (o *frameQueue) Push(x any)        { *o = append(*o, x.(delayedFrame)) }
func (o *frameQueue) Pop() any {
	last := len(*o) - 1
	x := (*o)[last]
	*o = (*o)[:last]
	return x
}
