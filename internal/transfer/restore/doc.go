// SPDX-License-Identifier: Apache-2.0

// Package restore loads an RDB file into the databases of a cluster, so that clients see the old data or the
// new. It runs in the service, and so does not depend on the process that has sent the file.
//
//  1. Measure: each key is built as its region would hold it, and weighed. All nodes report their room.
//  2. Hold: the clients of the affected regions wait on all nodes (package bulk), and the room is checked again.
//  3. Save: what those regions have goes to the file PreviousFile.
//  4. Load: the regions are marked, cleared if that was asked for, and written.
//  5. The markers are removed, the hold ends, and the saved file remains only as a restore point (package archive).
//
// A Job can be cancelled until step 4. If that step fails, it is repeated with the saved file. If that fails
// too, or the node crashes, the markers and the saved file stay until another import succeeds.
//
// A large key of a sequential region is weighed and written in parts, so it needs no memory beside its own.
// Old and new data are never in memory together, so either may be as large as the limit allows.
package restore
