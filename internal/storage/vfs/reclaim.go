// SPDX-License-Identifier: Apache-2.0

package vfs

// The code in the files reclaim_*.go removes large files without stalling the disk.
//
// The kernel frees all blocks of a file when its last name and its last descriptor are gone. For a
// gigabyte, that can occupy the disk for a second, and the log's syncs and the clients' writes wait
// meanwhile. RemoveGradually, RenameGradually and CloseGradually therefore keep a descriptor of a large file
// that has lost its last name. A background goroutine truncates the file in small steps, and then closes it. If the
// process exits first, the kernel frees the rest.
//
// Truncation destroys data that a plain removal would leave intact, so a file is truncated only if
// all of the following hold:
//
//   - The file has no other hard link, such as a restore point.
//   - No other descriptor or mapping of the file exists in any process. Linux grants a write lease
//     only in that case.
//   - The removal has been synced, so a power failure cannot bring back a shortened file.
//   - The file system is local. A lease does not reveal readers on other machines.
//
// A bind mount of a single file cannot be detected. RemoveGradually and RenameGradually are
// therefore only for files in Lateral's own directories, and not for a backup at a path that the user has given.
//
// On a nearly full disk, on other file systems and on systems other than Linux, files are freed at
// once.

// LargeFileSize is the size in bytes above which a file is freed gradually.
const LargeFileSize = 16 << 20
