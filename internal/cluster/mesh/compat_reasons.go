// SPDX-License-Identifier: Apache-2.0

package mesh

import "strings"

// The protocols of 282077b, 513e499 and c582e3b (5, 7 and 8) give the reason of a goaway as a sentence.
// The words that are tested here are part of those protocols.

// refusesTLS reports whether a peer has refused a connection because it uses no TLS itself.
func refusesTLS(reason string) bool { return strings.HasSuffix(reason, errNoTLS.Error()) }

// refusesClock reports whether a link has failed because the peer finds this node's clock ahead.
func refusesClock(failure string) bool {
	return strings.Contains(failure, peerSaidPrefix) && strings.Contains(failure, aheadOf)
}

// saysDead reports whether a peer refuses this node's id because it has stopped counting it.
func (g *goaway) saysDead() bool { return strings.Contains(g.Reason, deadReason) }
