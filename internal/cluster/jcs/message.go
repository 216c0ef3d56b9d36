// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"time"

	"lateral/javaser"
)

// An Op is the operation of a message, with the number of JCS 1.3.
type Op uint8

// The operations (JCS: LateralCommand).
const (
	Update      Op = iota + 1 // store Element as it is
	Remove                    // one key, a group or a prefix
	RemoveAll                 // the region
	Dispose                   // never sent by any JCS, and ignored by all
	Get                       // answered by an element or null
	GetMatching               // Key is a pattern; answered by a map of key → element
	GetKeySet                 // answered by a set of keys; since JCS 2
)

var opNames = [...]string{"", "UPDATE", "REMOVE", "REMOVEALL", "DISPOSE", "GET", "GET_MATCHING", "GET_KEYSET"}

// String returns the name of the constant in JCS.
func (o Op) String() string {
	if int(o) < len(opNames) && o != 0 {
		return opNames[o]
	}
	return "?"
}

// Asks reports whether the operation has an answer.
func (o Op) Asks() bool { return o >= Get }

// NoHash marks a removal without a hash. It cannot be distinguished from a value that has this
// hash, which JCS accepts.
const NoHash = -1

// A Message is a LateralElementDescriptor, the only object that is sent from the dialler of a
// connection to its listener.
type Message struct {
	Gen       *Generation
	Op        Op
	Requester int64 // of the sender; 0 in requests of JCS 1.3 to 3
	Hash      int32 // for a Remove that announces a put: the value's hashCode; otherwise NoHash
	Element
}

// An Element is a CacheElement.
type Element struct {
	Region string
	Key    javaser.Value
	Value  javaser.Value // nil in all but Update and answers
	Attr   *Attributes   // likewise (JCS 4 sends some, which are ignored)

	regionString *javaser.String // Region as received, so that it can be sent as the same object
}

// Attributes are an ElementAttributes. Times are by the sender's clock.
type Attributes struct {
	Eternal, Lateral, Remote, Spool bool

	Created, Accessed time.Time     // precise to milliseconds, in JCS 4 to nanoseconds
	MaxLife, MaxIdle  time.Duration // < 0 is unlimited
	Size              int
	hasVersionField   bool          // of JCS 1.3, not 1.3.3
	unit              time.Duration // in which MaxLife and MaxIdle are written; 0 is seconds
}
