// SPDX-License-Identifier: Apache-2.0

package lateral

import "lateral/internal/ops/history"

// A History holds a node's measurements and events of the last day, for web.Dashboard. Its method
// Mark(text string) adds an event to the plots. The other methods exist for the dashboard and are
// not a stable interface.
type History = history.Monitor

// History returns the node's history. The first call starts the recording, which uses a few MiB and
// continues until the node stops. From then on, the dashboards of other members also show this
// node.
func (n *Node) History() *History { return n.n.History() }
