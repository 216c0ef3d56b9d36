// SPDX-License-Identifier: Apache-2.0

package vfs

import "io"

// syncStep is the number of bytes written between syncs. A slow disk needs about 40 ms for that
// much.
const syncStep = 4 << 20

// Incremental returns a writer that calls sync after every syncStep bytes. Syncing a gigabyte at
// the end instead would stall all other writes to the file system, and so the clients too.
func Incremental(to io.Writer, sync func() error) io.Writer { return &incremental{to: to, sync: sync} }

type incremental struct {
	to       io.Writer
	sync     func() error
	unsynced int
}

func (w *incremental) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.unsynced += n
	if err != nil || w.unsynced < syncStep {
		return n, err
	}
	w.unsynced = 0
	return n, w.sync()
}
