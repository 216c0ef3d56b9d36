// SPDX-License-Identifier: Apache-2.0

// Package tierimport moves the disk tiers that databases had up to release e2c1e59c into the data
// files, at the first start of a later release.
//
// Such a database kept the keys that were in memory in the data files, and the others in
// DiskPath/SERVICE/REGION. It logged the move of a key to the tier as a removal. The tier was written
// from a queue in the background, so after a crash it may hold keys that were deleted or overwritten,
// and may lack the keys that were moved last. Wherever the data files mention a key, they are therefore
// right, and the tier supplies only the other keys (database.go).
//
// A start has these steps:
//
//  1. Find opens the tiers, and reads the data files without storing their keys.
//  2. Import.CheckEstimate refuses if the keys will not fit (limits.go). Nothing has been changed up to
//     here, and lateral config check takes the same two steps.
//  3. The node loads its data files through Import.Target, and Import.Load adds the keys of the tiers.
//  4. Import.Begin writes a marker next to each tier, with the number of the newest snapshot.
//  5. Import.Commit waits for a new snapshot, and then renames the tiers' files. The node starts to serve.
//
// A tier must not be loaded on top of the new snapshot, which no longer says which keys were deleted.
// After a crash in step 5, the marker shows whether that snapshot was committed.
//
// The hosts' tiers may have lost different keys. The node's position in the log therefore counts as
// inexact afterwards, so that a replica gets a full sync from its primary.
package tierimport
