// SPDX-License-Identifier: Apache-2.0

package lateral

import "lateral/internal/ops/history"

// A History holds the last day of a node's measurements and events, for web.Dashboard. Its
// method Mark(text string) adds an event to the plots; the other methods serve the dashboard
// and are not a stable interface.
type History = history.Monitor

// History returns the node's history. The first call starts recording, which takes a few MiB
// and lasts until the node ends; from then on the dashboards of other members include this
// node, too.
func (n *Node) History() *History { return n.n.History() }
