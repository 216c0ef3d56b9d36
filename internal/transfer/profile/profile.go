// SPDX-License-Identifier: Apache-2.0

// Package profile copies the settings and ACL users that accompany a data set from a running Redis
// server, or from a backup, to a cluster.
//
// A Profile is read from a server (server.go) or a file (file.go). Cluster.Compare compares it with
// the cluster's own settings and users (plan.go). The resulting Plan is applied with ordinary
// commands, so its changes are validated, replicated and persisted like any others.
//
// # In a file
//
// Each setting and each user is stored as an auxiliary field of the RDB file, before the first key.
// Redis and Valkey skip fields that they do not know.
//
//	lateral-setting:NAME   the value, as CONFIG GET shows it
//	lateral-user:NAME      the rules, as acl.Encode joins them; a password is its SHA-256
package profile

// A Profile is the settings and users of a server or a cluster.
type Profile struct {
	Settings map[string]string
	Users    map[string][]string // ACL rules by user name
	// Others holds settings that are reported but never copied: further settings of a running server
	// that differ from the defaults, and the former defaults in a backup of an earlier release.
	Others map[string]string
	// MaxMemory is a running server's maxmemory in bytes, or 0. Databases lists the numbers of its
	// non-empty databases, or just "0" if all are empty.
	MaxMemory int64
	Databases []string
	// Partial is true if the cluster will also hold keys from elsewhere, such as other shards, so
	// that MaxMemory would be too low a limit for the cluster.
	Partial bool
	// Unread describes the parts that the server refused to show, with the reasons.
	Unread []string
}

// New returns an empty Profile.
func New() Profile { return Profile{Settings: map[string]string{}, Users: map[string][]string{}} }

// IsEmpty reports whether the Profile has no content, as for an RDB file that Lateral did not
// write.
func (p Profile) IsEmpty() bool { return len(p.Settings)+len(p.Users)+len(p.Unread) == 0 }
