// SPDX-License-Identifier: Apache-2.0

// Package acl implements Redis's users and access control rules. It decides whether a request is
// allowed, and knows nothing about connections. A Table holds the users that are in force on a host.
//
// A User is immutable: applying rules creates a new User. A user has passwords, stored only as
// SHA-256 hashes, and one or more selectors. A request is allowed if a single selector allows its
// command, and all its keys, channels and databases.
//
// A Catalog resolves the command and category names in rules. It also knows the commands that Redis
// has and Lateral does not, so that a rule such as -debug is valid, while a misspelled restriction
// is an error.
//
// Lateral differs from Redis in these ways:
//
//   - A transaction is refused as a whole if a queued command has become forbidden by the time of
//     EXEC.
//   - A blocked read fails as soon as it becomes forbidden, and a MONITOR client that loses its
//     permission is disconnected.
//   - An ACL file that gives the default user no password does not remove the password set by
//     requirepass.
//   - ACL LOAD leaves the default user unchanged if the file does not mention that user.
package acl
