// SPDX-License-Identifier: Apache-2.0

// Package rotation replaces the secret of a running cluster, and distributes the new secret over
// the cluster's links.
//
// Any host in the cluster's host list can begin a rotation, which has three phases. Each host
// stores a phase on disk before it acts on it or reports it. The primary starts the next phase once
// all listed hosts and all linked peers have reported the current phase. So any two hosts can link
// at any moment, and a host that is down only delays the completion.
//
//	phase     sends with       accepts
//	offered   the old secret   both secrets
//	active    the new secret   both secrets
//	ended     the new secret   the new secret; links that used the old secret are reconnected
//
// Rotation states are totally ordered, and each host adopts the highest state that it receives. If
// two rotations begin at the same time, only the higher can advance, because the host that began it
// never reports the lower.
//
// Nothing is sent to a removed host, or over a link without TLS.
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
