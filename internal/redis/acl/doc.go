// SPDX-License-Identifier: Apache-2.0

// Package acl has Redis's users and their rules. It decides on requests, and knows no connection and no cluster.
//
// A User is immutable: rules make a new one. It has passwords, of which only the SHA-256 is kept, and one or more
// selectors. A request is allowed if a single selector allows its command, all its keys and all its channels.
//
// A Catalog gives the names in rules their meaning. It also knows the commands that only Redis has, so that a rule
// such as -debug is valid, while a misspelled restriction is an error.
//
// Unlike in Redis, a transaction is refused as a whole if a queued command has been forbidden by the time of EXEC. A blocked
// read fails as soon as it is forbidden, and a monitor is disconnected. A file that gives the user default no password does
// not take away that of requirepass, and ACL LOAD leaves that user as it is if the file does not name it.
package acl
