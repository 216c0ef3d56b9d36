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
	// Interface is the name of the interface on which the packet arrived. It is "lo" for packets
	// that a service on this host sent on loopback.
	Interface string
	// Loopback is true if Interface is a loopback interface. Only then is a loopback address in
	// Addr, or inside the packet, meaningful.
	Loopback bool
}

// A Conn sends and receives the datagrams of one multicast group. Its methods are safe for
// concurrent use. [Beacon] implements it on the real network, and internal/testutil/memnet in
// memory.
type Conn interface {
	// Read waits for the next packet and copies it to buf. A packet longer than buf is
	// truncated, as in UDP. This host's own packets are received, too. After Close the error
	// is net.ErrClosed; after any other error the caller should pause before it reads again.
	Read(buf []byte) (n int, from Source, err error)
	// Send sends p once on every selected interface that is usable. A failure on one interface does
	// not stop the others, and the error lists each interface that failed. If no interface is
	// usable, the error wraps ErrNoInterface. Send does not retain p.
	Send(p []byte) error
	// Status returns the state of each chosen interface, sorted by name.
	Status() []InterfaceStatus
	// Close unblocks every pending Read. Closing twice is not an error.
	Close() error
}

// ErrNoInterface is wrapped by the error that Send returns if no interface is usable. The message
// gives the reason for each interface.
var ErrNoInterface = errors.New("no interface to send on")

// InterfaceStatus is the state of one chosen interface.
type InterfaceStatus struct {
	Interface string
	Index     int        // 0 while the interface does not exist
	Loopback  bool       // packets stay on this host
	Addr      netip.Addr // source address of packets sent on it; invalid while it can't send
	Joined    bool       // the group is joined on it
	MTU       int        // largest packet in bytes; 0 is unknown
	// Reason explains why this interface was selected as a fallback, or why it cannot send or
	// receive. It is "" if neither applies.
	Reason string
	// MissingRoute is the command that adds a route to the group. It is set if loopback was chosen for lack of
	// a route, although another interface could reach other hosts.
	MissingRoute string
	// NoAddress is set if loopback was chosen because the host's other interfaces have no IPv4 address. It
	// says so, and gives the remedy.
	NoAddress string

	Sent   uint64 // packets sent
	Failed uint64 // packets that could not be sent
	Heard  uint64 // packets received
	// Dropped counts the packets that were rejected for having a loopback source on a non-loopback
	// interface.
	Dropped uint64
}

// Ready reports whether the interface can send and receive.
func (s InterfaceStatus) Ready() bool { return s.Joined && s.Addr.IsValid() }

// Config configures a Beacon.
type Config struct {
	// Group is the multicast address and UDP port, e.g. 224.0.0.1:6780
	// (JCS: UdpDiscoveryAddr, UdpDiscoveryPort).
	Group netip.AddrPort
	// Interfaces lists interface names. "*" means all that are up and support multicast, with
	// loopback only if there is no other. If the list is empty, the interface that RouteTo returns
	// is used.
	Interfaces []string
	// Source, if valid, is the source address to use instead of the interface's own, such as
	// 127.77.0.2 on lo. A loopback address is sent only on loopback interfaces, and any other
	// address only on other interfaces.
	Source netip.Addr
	// TTL is the number of routers that a packet may pass, plus one; 0 means 1.
	TTL int
	// RouteTo returns the interface of the kernel's route to the group. It is called once a second
	// if Interfaces is empty. It is also called if there are more interfaces than a socket can join
	// the group on, so that the routed interface gets priority.
	RouteTo func(group netip.Addr) (ifname string, err error)
	// Log receives changes of state; nil means slog.Default().
	Log *slog.Logger
}
