// SPDX-License-Identifier: Apache-2.0

// Package ccf parses cache.ccf files (Java properties, as Apache JCS and
// Open-Xchange use them) into a validated Config, with file and line for every
// finding, and prints the reference of all keys.
//
// Parsing has these steps:
//
//  1. lex.go splits a file into entries.
//  2. entries.go merges the files of a service, short.go gives short keys
//     their prefix, and variables.go expands ${}.
//  3. place.go assigns each key to a region, an auxiliary or a pool.
//  4. block.go reads the values: value.go by JCS's rules, own.go by Lateral's.
//  5. regions.go, mode.go and auxiliaries.go build and cross-check the Config.
//  6. guard.go refuses a secret, certificate or cluster name that has no effect.
//
// Keys are declared once, in table.go and its two parts, and in process.go.
//
// # Generations of JCS
//
// The same text means different things to JCS 1.3, 2, 3 and 4. The package of
// the class names selects the generation; without class names, the spelling of
// the attributes does. A file has the same effect as on a JCS node: whatever
// that generation ignores, misreads or leaves out is treated alike here, with
// one Warning for each cause. TcpListenerHost, UdpTTL and UdpDiscoveryInterface
// apply in every generation.
//
// # Lateral's own keys
//
// JCS ignores these with a warning, so there is no behaviour to reproduce. They
// accept every usual spelling, and an unreadable value is an Error. So do all
// keys of a region with a Mode, the built-in endpoint and the remote tier.
//
// # Several files
//
// In all files of a service but the first, lines for jcs.default, for existing
// regions and for keys that are already set are ignored, with one Warning for
// each file (Open-Xchange: JCSCacheServiceInit). Within a file the last of two
// equal keys applies, with a Warning.
//
// # Limits
//
// A file has at most 4 MiB, a logical line or expanded value 64 KiB, a peer list
// 1,000 peers, a service 10,000 regions and 100 auxiliaries. Exceeding a limit
// is an Error. At most 500 findings are reported.
//
// # Security
//
// A user who can write the file controls the service. Secrets in it (Password,
// PreSharedKey) are masked in findings and in Effective, but not in
// Auxiliary.Other.
package ccf
