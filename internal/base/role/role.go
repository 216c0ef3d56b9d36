// SPDX-License-Identifier: Apache-2.0

// Package role defines the role of a peer in the list of hosts. The role determines which requests
// the peer may make, and which data it is sent.
//
// Roles govern the databases, their settings and the cluster's secret. Cache regions and exact
// regions have no list of hosts: every node that has the secret is a member.
package role

// A Role includes the rights of all lower roles. The zero value is not a valid role, so that a
// table entry that forgets to set one is noticed.
type Role int32

// The roles.
const (
	// Removed is a host that has been removed from the list. It keeps a link only to be told so.
	Removed Role = iota + 1
	// Witness is a host that votes and receives the settings, but no keys.
	Witness
	// Full is every other peer, whether or not it is listed.
	Full
)

// Any is the lowest role. As a requirement, it admits every connected peer.
const Any = Removed

func (r Role) String() string {
	return [...]string{"without a role", "a removed host", "a witness", "a host with all keys"}[r]
}
