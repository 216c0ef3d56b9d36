// SPDX-License-Identifier: Apache-2.0

// Package rotation replaces the secret of a running cluster, and distributes the new secret over
// the cluster's links.
//
// A rotation has three phases. Each node stores a phase on disk before it acts on it or reports it,
// and starts the next phase once all its peers have reported the current phase. The peers are the
// listed hosts, or in a cluster of cache regions, all nodes that this node knows or remembers. So any
// two nodes can link at any moment, and a node that is down only delays the completion.
//
//	phase     sends with       accepts
//	offered   the old secret   both secrets
//	active    the new secret   both secrets
//	ended     the new secret   the new secret; only the links of peers that lack it are closed
//
// A link outlives the secret of its handshake if the peer has reported the new secret over it. A new handshake
// would prove nothing more, and the link's keys cannot be derived from the old secret.
//
// Rotations are totally ordered, and each node adopts the highest that it receives. If two rotations
// begin at the same time, only the higher can advance, because the node that began it never reports
// the lower.
//
// # Removed hosts
//
// Nothing is sent to a removed host, or over a link without TLS. Cache regions have no list of hosts,
// so a rotation itself carries the names of the hosts that it excludes (removed.go).
//
// The hosts that a takeover has removed may still have a quorum of their own list of hosts, and only a link
// with this cluster stops them from serving. A rotation would prevent that link for good, so it waits until
// they have rejoined, or until the operator has removed each of them.
//
// # The services of a machine
//
// The services of a machine share one secret, but may belong to groups that have no links with each
// other. So each service publishes its Record in the runtime directory, and the other services start
// the same rotation in their own groups (machine.go). Each group then runs through the phases by
// itself. A service that was stopped meanwhile skips to the last phase before it accepts a link.
//
// # The configured secret
//
// A rotation does not change a host's configuration files or environment variables. The service may
// be unable to write them, and configuration management would revert them. Instead, the host's
// Record lists the configured secrets that have been replaced. A configured secret that the Record
// does not list was set by the operator, and is valid. So lateral keygen and lateral join work the
// same with or without rotations.
//
// # Format
//
//	80 secret    JSON, see type message; sent only to peers whose hello has "rotates"
//
// A Record is stored in a file as the same JSON.
package rotation
