// SPDX-License-Identifier: Apache-2.0

package vfs

// After a failed sync, the data left in the page cache becomes durable only if it is written again.
// On some kernels even that is not enough. After such a failure, ext4 in Linux 6.12 leaves newly
// allocated blocks marked as unwritten, and does not notice as long as their pages stay cached. A
// second write and sync then succeed, but the blocks read as zeros after a reboot. The pages must
// therefore be dropped from the cache before they are rewritten.

const (
	// maxPageSize is a multiple of the page size on every supported machine. Ranges are aligned to
	// it, because the kernel drops only whole pages.
	maxPageSize = 64 << 10
	// rewriteStep limits the buffer that RewriteRange uses. It is a multiple of the largest group
	// of pages that the kernel caches as a unit.
	rewriteStep = 4 << 20
)

// DropCacheFrom drops the file's cached pages from offset onwards. Call it before repeating an
// append whose sync may have failed. All bytes before offset must be durable, and the caller must
// rewrite all bytes from offset onwards.
func DropCacheFrom(f File, offset int64) {
	f.DropCache(offset-offset%maxPageSize, 0)
}

// RewriteRange reads the pages that cover [from, to) and writes them back, so that the next Sync
// stores them even if an earlier Sync failed. A power failure during the call does not damage data
// that was already durable. The file must have no other writer.
func RewriteRange(f File, from, to int64) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	from -= from % maxPageSize
	to = min((to+maxPageSize-1)/maxPageSize*maxPageSize, size)
	// Handle one piece at a time: read it, drop it from the page cache, and write it back.
	buf := make([]byte, min(max(to-from, 0), rewriteStep))
	for from < to {
		end := min(from-from%rewriteStep+rewriteStep, to)
		piece := buf[:end-from]
		if n, err := f.ReadAt(piece, from); n < len(piece) {
			return err
		}
		if end == size {
			f.DropCache(from, 0) // drop to the end, to include a last page that is only partly filled
		} else {
			f.DropCache(from, end-from)
		}
		if _, err := f.WriteAt(piece, from); err != nil {
			return err
		}
		from = end
	}
	return nil
}

// Rewrite makes the whole content of a file durable, even if an earlier Sync has failed.
func Rewrite(f File) error {
	if err := RewriteRange(f, 0, Unlimited); err != nil {
		return err
	}
	return f.Sync()
}
