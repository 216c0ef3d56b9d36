// SPDX-License-Identifier: Apache-2.0

package mesh

import "strings"

// Releases 282077b, 513e499 and c582e3b (protocols 5, 7 and 8) give the reason for a goaway only as
// a sentence. The phrases matched in this file are therefore part of those protocols, and must not
// change.

// refusesTLS reports whether reason says that the peer refused the connection because this node
// does not use TLS.
func refusesTLS(reason string) bool { return strings.HasSuffix(reason, errNoTLS.Error()) }

// refusesClock reports whether a link has failed because the peer finds this node's clock ahead.
func refusesClock(failure string) bool {
	return strings.Contains(failure, peerSaidPrefix) && strings.Contains(failure, aheadOf)
}

// saysDead reports whether the peer refuses this node's ID because it believes that this process
// has exited.
func (g *goaway) saysDead() bool { return strings.Contains(g.Reason, deadReason) }
