// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/secret"
)

// The sources from which a member is known, in Member.Source.
const (
	Multicast = "multicast" // its own announcement
	Static    = "static"    // the configuration (JCS: TcpServers)
	DNS       = "dns"       // a lookup of a configured name
	Peer      = "peer"      // reported by another member
	Link      = "link"      // its own hello on a link
)

// A Member is a known endpoint other than this one.
type Member struct {
	ID, Node cache.NodeID // ID is 0 while only an address is known

	Cluster, Host, Service, Endpoint string

	PID int
	// Addrs lists where to dial the member, best first. An entry is "ip:port". A static or
	// advertised address may also be "name:port", which is resolved at each dial. Addrs is empty if
	// the member cannot be dialed, because Receive is false or only its link is known.
	Addrs   []string
	Source  string    // how it was found; by precedence: multicast, static, dns, link, peer
	Heard   time.Time // last packet, hello or report; zero while only an address is known
	Receive bool      // it listens and wants changes
	// its address is from the configuration or DNS, and is kept while it is listed there
	Static bool
	Stale  bool // no sign of life for several announce intervals
	// one of its reported addresses leads to this endpoint, and was omitted from Addrs
	Self bool
}

// Self describes this endpoint.
type Self struct {
	ID, Node cache.NodeID // IDs of this endpoint and of its process; ID must not be 0

	Cluster, Host, Service, Endpoint string

	PID int
	// Port is the TCP port on which it listens, 0 with Receive=false.
	Port int
	// AdvertiseHost is the address or name that other members should dial. If it is empty, as is
	// usual, they use the packet's source address.
	AdvertiseHost string
	// Receive is false for an endpoint that does not listen: it solicits and receives
	// announcements, but announces nothing.
	Receive bool
}

// A Resolver looks up DNS names. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, addrs []*net.SRV, err error)
}

// Config describes this endpoint and where to look for others.
type Config struct {
	Self Self
	// Conn carries the announcements; nil means that no datagram is sent or received. Run
	// closes it at the end.
	Conn beacon.Conn
	// Static lists "host:port" addresses of some members. The remaining members are learned from
	// them.
	Static []string
	// DNS are names to query repeatedly: "name:port" for its addresses, or
	// "_service._proto.domain" for SRV.
	DNS []string
	// Resolver looks them up; nil means net.DefaultResolver.
	Resolver Resolver

	// Ring holds the cluster's secrets, with which packets are encrypted and authenticated
	// ("sealed"). If it is nil, packets are sent unencrypted, and sealed packets are ignored.
	Ring *secret.Ring
	// Refuse is called with the sender and the reason when a packet fails authentication; may
	// be nil.
	Refuse func(addr netip.Addr, why error)
	// Rejected is called when a packet fails authentication and its sender claims to be a receiving
	// member of this cluster. why is nil if that packet is a withdrawal. Rejected may be nil.
	Rejected func(addr netip.Addr, why error)
	// Admit returns an error if unsealed packets from an address must be rejected. It may be nil.
	Admit func(from netip.Addr) error
	// AllowPlain makes an endpoint with a secret also send an unencrypted copy of each packet, and
	// accept unencrypted packets.
	AllowPlain bool
	// Hint is called instead of Refuse when a packet is authentic but its timestamp is out of
	// range. addr is where the sender listens, so that the caller can dial it: only a link can
	// distinguish a wrong clock from a replayed packet. Hint must not block, and may be nil.
	Hint func(addr string)

	// JCSMessages returns the messages for Java nodes that correspond to a packet of kind k. Each
	// message of the first result starts a datagram that also carries Lateral's own section. Each
	// message of the second result is sent by itself.
	JCSMessages func(k Kind) (front, alone [][]byte)
	// Observe makes this endpoint behave like a Java node. It sends only the messages from
	// JCSMessages, without a Lateral section, passes every received datagram to Alien, and finds no
	// members by multicast.
	Observe bool
	// Alien, if not nil, is called with each datagram that has no Lateral section, such as a JCS
	// announcement. b is valid only during the call.
	Alien func(from beacon.Source, b []byte)

	AnnounceInterval time.Duration // steady period, ±10 %; 0 means 10 s
	MemberTimeout    time.Duration // a member without a sign of life for longer is dropped; 0 means 180 s

	Log  *slog.Logger // nil means slog.Default()
	Rand *rand.Rand   // source of jitter; used only by Run; nil means a random seed
}

// Counts holds the packet counters of a Discoverer, since its creation.
type Counts struct {
	Packets     uint64 // received, in total
	Own         uint64 // this endpoint's own, looped back
	Foreign     uint64 // from another cluster
	Alien       uint64 // without a Lateral section: from JCS, or something else
	Undecodable uint64 // truncated, damaged, or of a later version
	// failed authentication: wrong secret, forged, replayed or too old, or only one side has a
	// secret
	Unproven uint64
	// rejected for an unusable address, such as loopback from another host, or no port
	Disbelieved uint64
	Refused     uint64 // new members beyond MaxMembers
	Sent        uint64 // announce, solicit and withdraw packets
	Failed      uint64 // sends that failed on some interface
}
