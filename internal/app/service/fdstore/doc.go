// SPDX-License-Identifier: Apache-2.0

// Package fdstore leaves descriptors with systemd, which passes them to the next process of the unit after a
// restart or a crash, and closes them at a stop (sd_notify(3), FileDescriptorStoreMax= in systemd.service(5)).
//
// Connections are stored as one bundle: a listening unix socket without a name, in whose backlog one connection waits
// that has their descriptors in transit. That has three advantages over storing each of them:
//
//   - systemd compares each new descriptor with all stored ones, which takes quadratic time.
//   - Reading a bundle empties it. A process that crashes afterwards closes the connections, and no later one can
//     run their requests a second time.
//   - A build that knows no bundles takes it for a listener of socket activation. It accepts the connection and reads
//     some empty lines, by which the kernel closes the descriptors.
//
// All this is for Linux. Elsewhere the store is never available.
package fdstore
