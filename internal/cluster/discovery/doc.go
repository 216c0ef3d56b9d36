// SPDX-License-Identifier: Apache-2.0

// Package discovery finds members from announcements, static lists and DNS, and announces this
// endpoint.
//
// # The datagram
//
// The same datagram serves Lateral and JCS nodes. It starts with the message for JCS
// (Config.Also; may be empty), followed by the Lateral section and a footer, by which the
// section is found from the end. JCS reads one object from the start and ignores what follows
// (tried with 1.3.3.5 and 3.2.1). All numbers are big-endian.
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
// With a cluster secret a section is sealed: version 1, flags with bit 7, and then the
// whole section as above, sealed as described in lateral/secret, 60 bytes longer. Such a node
// accepts no other packets; forged, replayed, outdated ones and those with another secret are
// counted and reported (Config.Refuse), and make no member.
//
// So that a node which cannot open the seal can tell that it is cut off from its own cluster,
// those flags repeat bit 0 and have the kind in bits 2 and 3, and the section follows a tag: the
// first 4 bytes of the SHA-256 of "lateral cluster " and the cluster's name. With kind 0 there is
// no tag. A rejected solicitation from the same cluster is answered, about once a second.
//
// While a secret is being added (Config.AllowPlain), each packet is sent sealed and plain, both
// with bit 1. A receiver ignores the form that it does not use itself.
//
// # Timing
//
// The first packet is sent at once and solicits announcements; all members answer within 50
// ms. Packets keep soliciting until a member is known. The pauses between them are 100 ms, 200
// ms, 400 ms … up to the steady 10 s, each ±10 %, so that a lost packet costs little. A
// solicitation, and a member not known before, are answered by an announcement; there are at
// most ten packets a second. After a change of the interfaces this sequence starts again. At
// the end of Run the goodbye is sent three times.
//
// # Addresses and lifetimes
//
// A member is dialled at the source address of its packet and the port announced in it, never
// at a loopback address unless the packet arrived over loopback. An address does not identify
// a member: several may share one or use it in turn, and each remains a member. A member is
// dropped after 180 s without a packet, report or link; if its address is from the
// configuration or DNS, the address remains. Reports by other members only add information,
// and do not bring back a member that left. After a goodbye on a link, no packet does either.
//
// # Limits of protection
//
// Without a cluster secret (Config.Ring) any host on the segment can announce members, and
// withdraw those that have no link. Memory is bounded (MaxMembers) whatever is sent.
package discovery
