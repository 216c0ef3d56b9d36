// SPDX-License-Identifier: Apache-2.0

// Package rotation replaces the cluster's secret over its links.
//
// Any listed host begins a rotation, which then passes three phases. Each host stores a phase before it acts on it
// and reports it. The primary begins the next one when all listed hosts and all linked peers have reported the last,
// so any two hosts can link at any moment, and a host that is off only delays the end.
//
//	phase     sends with   accepts
//	offered   the old one  both
//	active    the new one  both
//	ended     the new one  the new one; links that the old one has authenticated are made again
//
// States have one order, and each host adopts the latest that it hears of. Of two rotations that begin at once only
// the later can advance, because the host that began it never reports the other.
//
// A removed host and a link without TLS are sent nothing.
//
// # The configured secret
//
// The files and variables of a host stay as they are: the service may not be able to write them, and configuration
// management would put them back. Its Record says which of those secrets have been replaced. One that the Record does
// not know is the operator's, and counts; so lateral keygen and lateral join work as without a rotation.
//
// # Format
//
//	80 secret    JSON, see type message; only to peers with rotates in their hello
//
// The file of a Record has the same JSON.
package rotation
