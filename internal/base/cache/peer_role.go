// SPDX-License-Identifier: Apache-2.0

package cache

// This file defines the role of a peer in the list of hosts. The role determines which requests
// the peer may make, and which data it is sent.
//
// Roles govern the databases, their settings and the cluster's secret. Cache regions and exact
// regions have no list of hosts: every node that has the secret is a member.

// A PeerRole includes the rights of all lower roles. The zero value is not a valid role, so that a
// table entry that forgets to set one is noticed.
type PeerRole int32

// The roles.
const (
	// RemovedPeer is a host that has been removed from the list. It keeps a link only to be told so.
	RemovedPeer PeerRole = iota + 1
	// WitnessPeer is a host that votes and receives the settings, but no keys.
	WitnessPeer
	// FullPeer is every other peer, whether or not it is listed.
	FullPeer
)

// AnyPeer is the lowest role. As a requirement, it admits every connected peer.
const AnyPeer = RemovedPeer

func (r PeerRole) String() string {
	return [...]string{"without a role", "a removed host", "a witness", "a host with all keys"}[r]
}
