// SPDX-License-Identifier: Apache-2.0

package jcs

import "math/rand/v2"

// observerMark is the upper half of an observer's requester id. JCS ids are 32 bits,
// sign-extended. Those of Lateral members are random, and are drawn again in the one case of
// 2^32 in which they would look like an observer's.
const observerMark = 0x4c415442 // "LATB"

// ObserverID returns a requester id that marks a node as listening only for other Lateral
// nodes: it receives changes and never dials. To Java nodes it is an ordinary id.
func ObserverID() int64 { return observerMark<<32 | int64(rand.Uint32()|1) }

// IsLateral reports whether a requester id is a Lateral node's: ids of Java nodes have 32
// bits.
func IsLateral(requester int64) bool { return requester != int64(int32(requester)) }

// IsObserver reports whether a requester id was returned by ObserverID.
func IsObserver(requester int64) bool { return requester>>32 == observerMark }
