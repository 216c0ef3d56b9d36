// SPDX-License-Identifier: Apache-2.0

package vfs

import "io"

// syncStep takes a slow disk some 40 ms.
const syncStep = 4 << 20

// Incremental returns a writer that syncs a long file as it grows. One sync of a gigabyte at its end would hold up
// all other writes to the file system, and with them the clients.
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
