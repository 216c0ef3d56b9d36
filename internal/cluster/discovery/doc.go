// SPDX-License-Identifier: Apache-2.0

// Package discovery finds the other members of a cluster through multicast announcements, static
// address lists and DNS, and announces this endpoint to them. It only tracks members and their
// addresses; package mesh connects to them.
//
// A good reading order is:
//
//   - config.go: the configuration and the Member type.
//   - discoverer.go: the Discoverer and its methods.
//   - run.go: the goroutines that send and receive packets.
//   - table_update.go: how packets and reports update the member table.
//   - table.go: the member table, and the expiry of its entries.
//
// # The datagram
//
// The same datagram serves Lateral and JCS nodes. It starts with the message for JCS (Config.JCSMessages),
// which may be empty. The Lateral section follows, and then a footer that lets a reader find the
// section from the end. JCS reads one object from the start and ignores the rest (tested with
// 1.3.3.5 and 3.2.1). All numbers are big-endian.
//
//	JCS message   any length, may be empty
//	section       see below
//	length        4 bytes, of the section, at most 1024
//	magic         4 bytes, "LatD"
//
// The section of version 1:
//
//	offset size
//	 0     1    version, 1
//	 1     1    flags: bit 0 Receive (listens and wants changes); bit 1: it is sent
//	            sealed as well; bit 7: it is sealed, see below; the others are 0 and ignored
//	 2     1    kind: 1 announce, 2 solicit (announces too), 3 withdraw
//	 3     2    TCP port, 0 if it does not listen
//	 5     8    id of the endpoint, new at every start, never 0
//	13     8    id of the node (process)
//	21     4    process id
//	25     4    number of the packet, from 1
//	29          cluster name, advertised host (usually empty), host name,
//	            service, endpoint: each one byte of length, then UTF-8 without
//	            control characters; hosts at most 253 bytes, others 128
//
// Later versions may add fields at the end; a reader skips those that it does not know. Any
// other change gets another version number, and is ignored by nodes that know only this one.
//
// An example:
//
//	01 01 02                 version 1, receives, solicit
//	e0 76                    port 57462
//	00 11 22 33 44 55 66 77  endpoint
//	88 99 aa bb cc dd ee ff  node
//	00 00 0e 7a              pid 3706
//	00 00 00 01              first packet
//	02 6f 78                 cluster "ox"
//	00                       advertised host "": dial the source
//	06 6f 78 67 77 30 31     host "oxgw01"
//	09 67 72 6f 75 70 77 61 72 65  service "groupware"
//	04 4c 54 43 50           endpoint "LTCP"
//	00 00 00 37              55 bytes of section
//	4c 61 74 44              "LatD"
//
// With a cluster secret, the section is sealed (encrypted and authenticated). It then consists of
// the version 1, flags with bit 7 set, and the whole section above, sealed as described in
// secret, which adds 60 bytes. A node with a secret accepts no other packets. Packets that
// are forged, replayed, too old or sealed with another secret are counted and reported
// (Config.Refuse), and do not add a member.
//
// A node that cannot open the seal should still be able to detect that it is locked out of its own
// cluster. So the outer flags repeat bit 0, and carry the kind in bits 2 and 3. The section is also
// preceded by a tag: the first 4 bytes of the SHA-256 of "lateral cluster " followed by the
// cluster's name. A rejected solicitation from the same cluster is answered, about once a second.
//
// While a secret is being added to a cluster (Config.AllowPlain), each packet is sent twice, sealed
// and plain, both with bit 1 set. A receiver ignores the form that it does not use itself.
//
// # Timing
//
// The first packet is sent immediately, and solicits announcements. All members answer within 50
// ms. Packets keep soliciting until a member is known. The interval between packets doubles from
// 100 ms up to the steady 10 s, each ±10%, so that an early lost packet causes little delay. A
// solicitation, or a packet from a new member, is answered with an announcement. At most ten
// packets are sent per second. The sequence restarts when the network interfaces change. When Run
// ends, it sends a withdrawal three times.
//
// # Addresses and expiry
//
// A member is dialed at the source address of its packet and the port announced in it. A loopback
// address is used only if the packet arrived over loopback. An address does not identify a member:
// several members may share an address or use it in turn, and each remains a member.
//
// A member is dropped after 180 s without a packet, report or link. If its address came from the
// configuration or DNS, the address remains. Reports from other members only add information, and
// do not bring back a member that has left. After a member has said goodbye on a link, its packets
// do not bring it back either. Package remembered keeps the addresses of former members for longer.
//
// # Security limits
//
// Without a cluster secret (Config.Ring), any host that Config.Admit lets through can announce members,
// and withdraw members that have no link. Memory use is bounded (MaxMembers) regardless of what is
// received.
package discovery
