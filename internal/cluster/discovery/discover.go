// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"lateral/beacon"
	"lateral/cache"
	"lateral/secret"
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
	// Addrs are where to dial it, most promising first: "ip:port", or for a static or
	// advertised address also "name:port", to be resolved at each dial. Empty if it can't be
	// dialled (Receive is false, or only its link is known).
	Addrs   []string
	Source  string    // how it was found: multicast before static, dns, link, peer
	Heard   time.Time // last packet, hello or report; zero while only an address is known
	Receive bool      // it listens and wants changes
	Static  bool      // its address is from the configuration or DNS: not dropped while that is so
	Stale   bool      // no sign of life for several announce intervals
	Self    bool      // one of its reported addresses leads to this endpoint, and is not among Addrs
}

// Self describes this endpoint.
type Self struct {
	ID, Node cache.NodeID // of this endpoint and of the process; ID is not 0

	Cluster, Host, Service, Endpoint string

	PID int
	// Port is the TCP port on which it listens, 0 with Receive=false.
	Port int
	// AdvertiseHost is the address or name that others should dial; with "" (usual) they use
	// the packet's source.
	AdvertiseHost string
	// Receive is false for an endpoint that does not listen: it solicits and receives
	// announcements, but announces nothing.
	Receive bool
}

// A Resolver looks up names; *net.Resolver is one.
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
	// Static are "host:port" addresses of some members, from which the others become known.
	Static []string
	// DNS are names to query repeatedly: "name:port" for its addresses, or
	// "_service._proto.domain" for SRV.
	DNS []string
	// Resolver looks them up; nil means net.DefaultResolver.
	Resolver Resolver

	// Ring seals sent packets and opens received ones; nil: packets are sent unencrypted, and
	// sealed ones are ignored.
	Ring *secret.Ring
	// Refuse is called with the sender and the reason when a packet fails authentication; may
	// be nil.
	Refuse func(addr netip.Addr, why error)
	// Rejected is called as well if that sender claims to be a receiving member of this cluster,
	// and with a nil reason if it says goodbye; may be nil.
	Rejected func(addr netip.Addr, why error)
	// AllowPlain makes an endpoint with a Ring send each packet plain as well, and accept plain
	// ones.
	AllowPlain bool
	// Hint is called in place of Refuse with the listener of a sender whose packet is authentic, but has a wrong time.
	// Only a link can tell a wrong clock from a replay. It must not block, and may be nil.
	Hint func(addr string)

	// Also returns the equivalent messages for other systems (JCS): those to put before the
	// Lateral section, one datagram each, and those to send separately.
	Also func(k Kind) (front, alone [][]byte)
	// Observe makes this endpoint take part as a Java node: it sends only what Also returns,
	// without a Lateral section, passes every datagram to Alien, and has no members.
	Observe bool
	// Alien is called with datagrams without a Lateral section, which may be from JCS. nil
	// ignores them. b is valid until it returns.
	Alien func(from beacon.Source, b []byte)

	AnnounceInterval time.Duration // steady period, ±10 %; 0 means 10 s
	MemberTimeout    time.Duration // a member without a sign of life for longer is dropped; 0 means 180 s

	Log  *slog.Logger // nil means slog.Default()
	Rand *rand.Rand   // jitter; used by Run alone; nil means a random seed
}

// Counts are the packets of a Discoverer since it was created.
type Counts struct {
	Packets     uint64 // received, in total
	Own         uint64 // this endpoint's own, looped back
	Foreign     uint64 // of another cluster
	Alien       uint64 // without a Lateral section: from JCS, or something else
	Undecodable uint64 // truncated, damaged, or of a later version
	Unproven    uint64 // sealed with another secret, forged, replayed or too old; or only one of the two sides has a secret
	Disbelieved uint64 // with an impossible address: loopback from another host, no port
	Refused     uint64 // new members beyond MaxMembers
	Sent        uint64 // announce, solicit and withdraw packets
	Failed      uint64 // sends that failed on some interface
}
