// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// creationTime returns the birth time of f, which copying a file does not preserve. It returns the
// zero time if the file system does not record it.
func creationTime(f *os.File) time.Time {
	var st unix.Statx_t
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st); err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return time.Time{}
	}
	return time.Unix(st.Btime.Sec, int64(st.Btime.Nsec))
}
