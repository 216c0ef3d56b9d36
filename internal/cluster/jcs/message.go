// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"time"

	"lateral/internal/base/javaser"
)

// An Op is the operation of a message. The values are the command numbers of JCS 1.3.
type Op uint8

// The operations (JCS: LateralCommand).
const (
	Update      Op = iota + 1 // store Element unchanged
	Remove                    // remove one key, a group, or all keys with a prefix
	RemoveAll                 // clear the region
	Dispose                   // never sent by any JCS, and ignored by all
	Get                       // the reply is an element or null
	GetMatching               // Key is a pattern; the reply maps keys to elements
	GetKeySet                 // the reply is a set of keys; JCS 2 and later
)

var opNames = [...]string{"", "UPDATE", "REMOVE", "REMOVEALL", "DISPOSE", "GET", "GET_MATCHING", "GET_KEYSET"}

// String returns the name of the constant in JCS.
func (o Op) String() string {
	if int(o) < len(opNames) && o != 0 {
		return opNames[o]
	}
	return "?"
}

// IsRequest reports whether the operation is a request that expects a reply.
func (o Op) IsRequest() bool { return o >= Get }

// NoHash is the Message.Hash of a removal that carries no hash. As in JCS, it cannot be
// distinguished from a value whose hashCode is -1.
const NoHash = -1

// A Message is a decoded LateralElementDescriptor. It is the only kind of object that the dialing
// side of a connection sends to the listening side.
type Message struct {
	Gen       *Generation
	Op        Op
	Requester int64 // the sender's ID; 0 in requests from JCS 1.3 to 3
	// Hash is the hashCode of the new value if this is a Remove sent in place of a put. Otherwise
	// it is NoHash.
	Hash int32
	Element
}

// An Element is a decoded JCS CacheElement: a key with its region, value and attributes.
type Element struct {
	Region string
	Key    javaser.Value
	Value  javaser.Value // set only in Update messages and replies
	// set only in Update messages and replies; JCS 4 sends dummy attributes elsewhere
	Attr *Attributes

	// regionString is Region as a Java string object. Reusing the same object lets a stream write a
	// back reference instead of the text.
	regionString *javaser.String
}

// Attributes holds the fields of a JCS ElementAttributes object. Times are measured by the sender's
// clock.
type Attributes struct {
	Eternal, Lateral, Remote, Spool bool

	Created, Accessed time.Time     // precise to milliseconds, in JCS 4 to nanoseconds
	MaxLife, MaxIdle  time.Duration // < 0 is unlimited
	Size              int
	// Atomic selects the class of Open-Xchange's build of JCS 1.3, whose fields are AtomicLongs and
	// the like. It is ignored when writing for later generations.
	Atomic bool
	// the Java class has a "version" field, which distinguishes JCS 1.3 from 1.3.3
	hasVersionField bool
	unit            time.Duration // wire unit of MaxLife and MaxIdle; if 0, writeUnit chooses one
}
