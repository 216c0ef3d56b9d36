// SPDX-License-Identifier: Apache-2.0

package jcs

import "math/rand/v2"

// observerMark fills the upper 32 bits of an observer's requester ID. It cannot collide with the
// IDs of Java nodes, which are sign-extended 32-bit numbers. Lateral nodes have random IDs, and
// draw again in the 1 in 2^32 case that theirs starts with this mark.
const observerMark = 0x4c415442 // "LATB"

// ObserverID returns a random requester ID for an observer, a node that receives changes but never
// dials its peers. Lateral nodes recognize the ID with IsObserver. To Java nodes it is an ordinary
// ID.
func ObserverID() int64 { return observerMark<<32 | int64(rand.Uint32()|1) }

// IsLateral reports whether a requester ID belongs to a Lateral node. The IDs of Java nodes fit in
// 32 bits.
func IsLateral(requester int64) bool { return requester != int64(int32(requester)) }

// IsObserver reports whether a requester id was returned by ObserverID.
func IsObserver(requester int64) bool { return requester>>32 == observerMark }
