// SPDX-License-Identifier: Apache-2.0

package node

import (
	"path/filepath"

	"lateral/internal/base/borrow"
	"lateral/internal/storage/vfs"
)

// backlogPath is that of the end of the order's log, from a stop while another host is absent until the next start.
func (n *Node) backlogPath() string { return filepath.Join(n.dataDir(), "backlog") }

func (n *Node) saveBacklog() {
	e := n.orderedEndpoint()
	if e == nil || e.orderedFiles() == nil || !e.order.Lead.HasAbsent() {
		return
	}
	if err := vfs.WriteFile(n.fs, n.backlogPath(), e.order.WriteBacklog); err != nil {
		n.log.Warn("the end of the log is not kept, so an absent host will be refilled", "error", err)
	}
}

func (n *Node) takeBacklog() string {
	backlog, err := vfs.ReadFile(n.fs, n.backlogPath())
	if err != nil {
		return ""
	}
	n.fs.Remove(n.backlogPath()) // one that stays is ignored after the next write
	return borrow.String(backlog)
}
