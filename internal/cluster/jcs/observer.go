// SPDX-License-Identifier: Apache-2.0

package jcs

import "math/rand/v2"

// observerMark is the upper 32 bits of the requester ID of an observer (a listen-only Lateral
// node). It cannot occur in the IDs of Java nodes, which are sign-extended 32-bit numbers. Other
// Lateral nodes choose a random ID, and choose again if it happens to start with this mark.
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
