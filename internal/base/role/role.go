// SPDX-License-Identifier: Apache-2.0

// Package role names what a peer is in the list of hosts, from which follows what it may ask and is sent.
//
// Roles govern the databases, their settings and the cluster's secret. Cache regions and exact regions have no such
// list: their members are the nodes that have the secret.
package role

// A Role includes the rights of the lower ones. The zero value is none, so a table row that names no role stands out.
type Role int32

// The roles.
const (
	// Removed is a host that has been taken off the list. It keeps a link only to learn that.
	Removed Role = iota + 1
	// Witness votes and has the settings, but gets no key.
	Witness
	// Full is every other peer, whether or not it is listed.
	Full
)

// Any is the requirement that every linked peer meets.
const Any = Removed

func (r Role) String() string {
	return [...]string{"without a role", "a removed host", "a witness", "a host with a copy"}[r]
}
