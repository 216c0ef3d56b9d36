// SPDX-License-Identifier: Apache-2.0

// Package profile carries the settings and users that belong to some data: from a running Redis or a backup to a cluster.
//
// A Profile is read from a server (server.go) or from a file (file.go). Compare sets it against the cluster's own
// (plan.go), and the resulting Plan is applied by the ordinary commands, so it is checked, ordered and kept as any
// other change is.
//
// # In a file
//
// Each setting and each user is an auxiliary field of the RDB file, before the first key. Redis and Valkey skip
// the fields that they do not know.
//
//	lateral-setting:NAME   the value, as CONFIG GET shows it
//	lateral-user:NAME      the rules, as acl.Encode joins them; a password is its SHA-256
package profile

// A Profile is the settings and users of a server or a cluster.
type Profile struct {
	Settings map[string]string
	Users    map[string][]string // their rules
	// Others are the further settings of a running server that differ from their defaults. They are only named.
	Others map[string]string
	// MaxMemory is the limit of a running server, or 0. Databases has the numbers of its databases with keys.
	MaxMemory int64
	Databases []string
	// Partial says that the cluster will have other keys too, for which MaxMemory has no room.
	Partial bool
	// Unread says which parts a server has not shown, and why.
	Unread []string
}

// New returns an empty Profile.
func New() Profile { return Profile{Settings: map[string]string{}, Users: map[string][]string{}} }

// IsEmpty reports whether the Profile is that of a file without one.
func (p Profile) IsEmpty() bool { return len(p.Settings)+len(p.Users)+len(p.Unread) == 0 }
