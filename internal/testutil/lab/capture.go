// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Limits of a capture.
const (
	maxFrame   = 256 << 10 // with segmentation offload, a frame on a veth can be 64 KiB or more
	maxCapture = 512 << 20 // bytes kept in memory
	captureBuf = 64 << 20  // the kernel's receive buffer, in bytes
)

// A Capture records the frames that pass through one interface of a host.
type Capture struct {
	host   *Host
	ifname string
	keep   func(Packet) bool
	f      *os.File
	lo     bool
	done   chan struct{}
	once   sync.Once

	mu      sync.Mutex // guards the fields below
	packets []Packet
	size    int
	err     error
}

// Capture starts recording the frames that enter or leave eth0. It records the frames that keep
// accepts, or all frames if keep is nil. The kernel is already capturing when Capture returns.
func (h *Host) Capture(keep func(Packet) bool) *Capture {
	h.lab.t.Helper()
	return h.CaptureOn("eth0", keep)
}

// CaptureOn starts recording the frames on the named interface, such as "lo". It records the frames
// that keep accepts, or all frames if keep is nil.
func (h *Host) CaptureOn(ifname string, keep func(Packet) bool) *Capture {
	h.lab.t.Helper()
	c := &Capture{host: h, ifname: ifname, keep: keep, lo: ifname == "lo", done: make(chan struct{})}
	if err := h.ns.doErr(func() error { return c.open(ifname) }); err != nil {
		h.lab.t.Fatalf("%s: capture on %s: %v", h.Name, ifname, err)
	}
	h.captures = append(h.captures, c)
	go c.run()
	return c
}

func (c *Capture) open(ifname string) error {
	// A socket with protocol 0 receives nothing. Bind then selects the interface and all protocols
	// in one step.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	c.f = os.NewFile(uintptr(fd), "capture "+ifname)
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, captureBuf); err != nil {
		return errors.Join(err, c.f.Close())
	}
	idx, err := ifIndex(fd, ifname)
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: htons(unix.ETH_P_ALL), Ifindex: idx})
	}
	if err != nil {
		return errors.Join(err, c.f.Close())
	}
	return nil
}

func ifIndex(fd int, name string) (int, error) {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return 0, err
	}
	if err := unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, req); err != nil {
		return 0, err
	}
	return int(req.Uint32()), nil
}

func htons(v uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, v))
}

// run reads frames until Stop interrupts it. Stop reads the frames that remain in the kernel's
// buffer.
func (c *Capture) run() {
	defer close(c.done)
	raw, err := c.f.SyscallConn()
	if err != nil {
		c.fail(err)
		return
	}
	buf := make([]byte, maxFrame)
	for {
		var n int
		var from unix.Sockaddr
		stopped := raw.Read(func(fd uintptr) bool {
			n, from, err = unix.Recvfrom(int(fd), buf, 0)
			return err != unix.EAGAIN
		})
		if stopped != nil {
			return
		}
		c.add(n, from, err, buf)
	}
}

// add handles the result of one Recvfrom call, and records the frame if there is one. It returns
// false if no more frames are waiting or the read failed.
func (c *Capture) add(n int, from unix.Sockaddr, err error, buf []byte) bool {
	switch err {
	case nil:
	case unix.EINTR, unix.ENETDOWN: // after ENETDOWN, the capture resumes when the link is up again
		return true
	default:
		if err != unix.EAGAIN {
			c.fail(err)
		}
		return false
	}
	if ll, ok := from.(*unix.SockaddrLinklayer); ok && c.lo && ll.Pkttype == unix.PACKET_OUTGOING {
		return true // loopback shows every frame twice, outgoing and incoming
	}
	p := parsePacket(time.Now(), bytes.Clone(buf[:n]))
	if c.keep != nil && !c.keep(p) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.size += n; c.size > maxCapture {
		c.err = fmt.Errorf("more than %d bytes", maxCapture)
		return true
	}
	c.packets = append(c.packets, p)
	return true
}

func (c *Capture) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = errors.Join(c.err, err)
}

// Stop ends the capture, after recording every frame that has passed so far. It fails the test if
// frames were lost. Further calls do nothing.
func (c *Capture) Stop() {
	c.host.lab.t.Helper()
	c.once.Do(func() {
		c.f.SetReadDeadline(time.Unix(1, 0)) // wakes run
		<-c.done
		fd := int(c.f.Fd())
		_ = unix.SetNonblock(fd, true) // Fd made it blocking
		for buf := make([]byte, maxFrame); ; {
			n, from, err := unix.Recvfrom(fd, buf, 0)
			if !c.add(n, from, err, buf) {
				break
			}
		}
		if st, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS); err != nil {
			c.fail(err)
		} else if st.Drops > 0 {
			c.fail(fmt.Errorf("%d packets did not fit into the kernel's buffer", st.Drops))
		}
		c.f.Close()
		if c.err != nil {
			c.host.lab.t.Errorf("%s: capture on %s is not complete: %v", c.host.Name, c.ifname, c.err)
		}
	})
}

// Packets returns what was captured so far.
func (c *Capture) Packets() []Packet {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.packets[:len(c.packets):len(c.packets)]
}

// Count returns the number of captured packets that f accepts, or of all packets if f is nil.
func (c *Capture) Count(f func(Packet) bool) (n int) {
	for _, p := range c.Packets() {
		if f == nil || f(p) {
			n++
		}
	}
	return n
}

// Contains reports whether b appears in a captured frame or in a reassembled TCP stream. Reassembly
// handles reordered and retransmitted segments.
func (c *Capture) Contains(b []byte) bool {
	ps := c.Packets()
	for _, p := range ps {
		if bytes.Contains(p.Frame, b) {
			return true
		}
	}
	for _, run := range streams(ps) {
		if bytes.Contains(run, b) {
			return true
		}
	}
	return false
}

// Save writes the capture to a pcap file, for tcpdump -r or Wireshark.
func (c *Capture) Save(path string) error {
	b := make([]byte, 0, 1<<20)
	le := binary.LittleEndian
	for _, v := range []uint32{0xa1b2c3d4, 4<<16 | 2, 0, 0, maxFrame, 1} { // version 2.4, Ethernet
		b = le.AppendUint32(b, v)
	}
	for _, p := range c.Packets() {
		b = le.AppendUint32(b, uint32(p.Time.Unix()))
		b = le.AppendUint32(b, uint32(p.Time.Nanosecond()/1000))
		b = le.AppendUint32(b, uint32(len(p.Frame)))
		b = le.AppendUint32(b, uint32(len(p.Frame)))
		b = append(b, p.Frame...)
	}
	return os.WriteFile(path, b, 0o644)
}
