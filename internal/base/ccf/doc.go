// SPDX-License-Identifier: Apache-2.0

// Package ccf parses cache.ccf files into a validated [Config]. The files are Java properties, in
// the format that Apache JCS and Open-Xchange use. Every problem is reported as a [Finding] with
// its file and line. Start with [Load] or [Parse]. [Reference] lists all keys.
//
// A file configures regions (named caches) and their auxiliaries. An auxiliary is storage behind a
// region's memory: a disk, a remote server, or a lateral auxiliary. A lateral auxiliary is also
// called an endpoint, and is a listener with its links to peers.
//
// # Generations of JCS
//
// The same text means different things to JCS 1.3, 2, 3 and 4. The Java package of the class names
// in a file selects the generation. If there are no class names, the spelling of the attributes
// does. A file has the same effect as on a JCS node: whatever that generation ignores, misreads or
// leaves out is treated the same way here, with one Warning for each cause. TcpListenerHost, UdpTTL
// and UdpDiscoveryInterface apply in every generation.
//
// # Lateral's own keys
//
// JCS ignores the keys that only Lateral has, with a warning, so there is no behaviour to
// reproduce. These keys accept every common spelling of a value, and an invalid value is an Error.
// The same rules apply to all keys of a region with a Mode, of the built-in endpoint and of the
// remote tier.
//
// # Several files
//
// A service can have several files. In all but the first, lines for jcs.default, for existing
// regions and for keys that are already set are ignored, with one Warning for each file
// (Open-Xchange: JCSCacheServiceInit). If a key occurs twice in one file, the last line applies,
// with a Warning.
//
// # Limits
//
// A file can have at most 4 MiB, a logical line or expanded value 64 KiB, a peer list 1,000 peers,
// and a service 10,000 regions and 100 auxiliaries. Exceeding a limit is an Error. At most 500
// findings are reported.
//
// # Security
//
// A user with write access to the file controls the service. Secrets in the file (Password,
// PreSharedKey) are masked in findings and in Effective, but not in Auxiliary.Other. [OnMachine] adds
// the security settings that come from outside the files.
//
// # Reading the source
//
// Every key is declared once, in table.go, table_region.go, table_auxiliary.go or process.go.
// parse.go runs the steps of parsing, in this order:
//
//   - lex.go splits a file into entries.
//   - merge.go merges the files of a service, adds the prefix to short keys, and expands ${}
//     variables.
//   - keypath.go assigns each key to a region, an auxiliary or a pool.
//   - block.go parses the values, by JCS's rules (value.go) or by Lateral's (value_native.go).
//   - regions.go, mode.go and auxiliaries.go build and cross-check the Config.
//   - security_guard.go rejects a secret, certificate or cluster name that would have no effect.
package ccf
