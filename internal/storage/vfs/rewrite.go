// SPDX-License-Identifier: Apache-2.0

package vfs

// What a failed sync has left in the page cache becomes durable only if it is written again. On some kernels even that
// is not enough. The ext4 of Linux 6.12 leaves new blocks marked as unwritten after the failure, and does not notice
// that while their pages stay cached: a second write and its sync succeed, and the blocks read as zeros after a reboot.
// So the pages have to leave the cache first.

const (
	// maxPageSize is a multiple of the page size of every supported machine. The kernel drops only whole pages.
	maxPageSize = 64 << 10
	// rewriteStep bounds the memory of RewriteRange. It is a multiple of the kernel's largest groups of pages.
	rewriteStep = 4 << 20
)

// DropCacheFrom precedes the repetition of an append whose sync may have failed. All bytes before the offset must be
// durable, and the caller must write all bytes from the offset on again.
func DropCacheFrom(f File, offset int64) {
	f.DropCache(offset-offset%maxPageSize, 0)
}

// RewriteRange overwrites the pages of a range with their own bytes, so that the next Sync stores them even if an earlier
// one has failed. A power failure meanwhile damages nothing that was durable. The file must have no other writer.
func RewriteRange(f File, from, to int64) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	from -= from % maxPageSize
	to = min((to+maxPageSize-1)/maxPageSize*maxPageSize, size)
	buf := make([]byte, min(max(to-from, 0), rewriteStep))
	for from < to {
		end := min(from-from%rewriteStep+rewriteStep, to)
		piece := buf[:end-from]
		if n, err := f.ReadAt(piece, from); n < len(piece) {
			return err
		}
		if end == size {
			f.DropCache(from, 0) // this includes the last page, which the piece may fill only in part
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
