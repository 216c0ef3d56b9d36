// SPDX-License-Identifier: Apache-2.0

// Package restore loads an RDB file into a cluster's databases, so that clients see either the old
// data or the new. It runs inside the service, so a load does not depend on the process that
// uploaded the file.
//
//  1. Measure: each key is built as its region would store it, to find its size. All nodes report
//     their free memory.
//  2. Hold: the clients of the affected regions are blocked on all nodes (package bulk), and the
//     capacity is checked again.
//  3. Save: the current contents of these regions are written to PreviousFile.
//  4. Load: the regions are marked as being imported, cleared if requested, and written.
//  5. Finish: the markers are removed and the hold is released. The saved file remains only as a
//     restore point (package archive).
//
// A Job can be canceled until step 4. If that step fails, it is rolled back by loading the saved
// file. If the rollback fails too, or the node crashes, the markers and the saved file stay until
// another import succeeds.
//
// In a database without a tier, a large key is measured and written in parts, so it needs no extra
// memory. The old and the new data are never in memory together, so each may be as large as the
// memory limit allows.
package restore
