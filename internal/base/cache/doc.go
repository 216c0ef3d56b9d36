// SPDX-License-Identifier: Apache-2.0

// Package cache defines the types and errors that Lateral's packages share. The public package
// lateral/cache exports those that a program needs.
//
// A region is a named cache. It holds elements: an [Element] is a key with its [Value], its
// [Attributes] (such as the TTL) and its [Stamp] (its version). A [Command] reads or changes a
// region and produces a [Reply]. A write also produces a [Change], which is passed to the region's
// auxiliaries. An [Auxiliary] is storage behind the region's memory: peers, a disk or a remote
// server. A write that arrives over the network takes this path:
//
//	bytes in → frame → Command → region → Change → change log → frames out
//
// The package has no goroutines, sockets or files, and never reads the clock. Functions that need
// the current time take it as an argument, in milliseconds since 1970 (UTC).
//
// To read the source, start with these files:
//
//   - element.go defines what a region stores.
//   - stamp.go defines versions and the clock that issues them.
//   - command.go defines the operations and the common errors.
//   - key.go shows how groups and Java objects are encoded as keys.
//   - status.go defines the status report of a node.
package cache
