// SPDX-License-Identifier: Apache-2.0

package beacon

import (
	"errors"
	"log/slog"
	"net/netip"
)

// A Source describes where a packet came from.
type Source struct {
	// Addr is the sender's address and (ephemeral) port. A link-local IPv6
	// address carries its zone.
	Addr netip.AddrPort
	// Interface is the name of the interface on which it arrived, "lo" for packets that a
	// service of this host sent on loopback.
	Interface string
	// Loopback is true if that is a loopback interface. A loopback address in Addr, or in the
	// packet, is valid only then.
	Loopback bool
}

// A Conn carries datagrams to and from one group. Its methods may be called by several
// goroutines at once. Beacon is the real one; internal/testutil/memnet has one in memory.
type Conn interface {
	// Read waits for the next packet and copies it to buf. A packet longer than buf is
	// truncated, as in UDP. This host's own packets are received, too. After Close the error
	// is net.ErrClosed; after any other error the caller should pause before it reads again.
	Read(buf []byte) (n int, from Source, err error)
	// Send sends p once on every chosen interface that is usable. A failure on one interface
	// does not stop the others; the error names each that failed, and is ErrNoInterface if
	// there was none to send on. p is not kept.
	Send(p []byte) error
	// Status returns the state of each chosen interface, sorted by name.
	Status() []InterfaceStatus
	// Close ends every Read. Closing twice is no error.
	Close() error
}

// ErrNoInterface is wrapped by the error of a Send without a usable interface; the message has
// the reason for each.
var ErrNoInterface = errors.New("no interface to send on")

// InterfaceStatus is the state of one chosen interface.
type InterfaceStatus struct {
	Interface string
	Index     int        // 0 while there is no such interface
	Loopback  bool       // packets stay on this host
	Addr      netip.Addr // source address of packets sent on it; invalid while it can't send
	Joined    bool       // the group is joined on it
	MTU       int        // largest packet in bytes; 0 is unknown
	// Reason is why it was chosen in place of another, or why it can't send or receive; "" if
	// neither applies.
	Reason string
	// MissingRoute is the command that adds a route to the group. It is set if loopback was chosen for lack of
	// a route, although another interface could reach other hosts.
	MissingRoute string

	Sent    uint64 // packets
	Failed  uint64 // packets that could not be sent
	Heard   uint64 // packets
	Dropped uint64 // packets that were rejected: a loopback source on another kind of interface
}

// Ready reports whether the interface can send and receive.
func (s InterfaceStatus) Ready() bool { return s.Joined && s.Addr.IsValid() }

// Config configures a Beacon.
type Config struct {
	// Group is the multicast address and UDP port, e.g. 224.0.0.1:6780
	// (JCS: UdpDiscoveryAddr, UdpDiscoveryPort).
	Group netip.AddrPort
	// Interfaces are names, or "*" for all that are up and support multicast (loopback only if
	// there is no other). If empty, it is the one returned by RouteTo.
	Interfaces []string
	// Source, if valid, is the source address to use instead of the interface's own, e.g.
	// 127.77.0.2 on lo. Nothing is sent on a loopback interface if it is not a loopback
	// address, or on another interface if it is one.
	Source netip.Addr
	// TTL is the number of routers that a packet may pass, plus one; 0 means 1.
	TTL int
	// RouteTo returns the interface of the kernel's route to the group. It is called once a
	// second, and only if Interfaces is empty or has more interfaces than a socket can join
	// on: that one is then preferred.
	RouteTo func(group netip.Addr) (ifname string, err error)
	// Log receives changes of state; nil means slog.Default().
	Log *slog.Logger
}
