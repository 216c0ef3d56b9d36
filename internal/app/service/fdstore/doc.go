// SPDX-License-Identifier: Apache-2.0

// Package fdstore keeps file descriptors in systemd's descriptor store. systemd passes them to the
// unit's next process after a restart or a crash, and closes them when the unit is stopped. See
// sd_notify(3), and FileDescriptorStoreMax= in systemd.service(5).
//
// Client connections are stored together as one bundle. A bundle is a listening Unix socket whose
// path has been removed. One unaccepted connection waits in its backlog, and carries the
// descriptors as unread SCM_RIGHTS messages. This has two advantages over storing each descriptor
// separately:
//
//   - systemd compares each new descriptor with all stored ones, which takes quadratic time.
//   - Reading a bundle empties it. If the process crashes afterwards, the connections are closed,
//     so no later process can run their requests a second time.
//
// The store is available only on Linux.
package fdstore
