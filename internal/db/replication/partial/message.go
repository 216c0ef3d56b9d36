// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/zeebo/xxh3"
)

// Time is a reading of one process's monotonic clock. It is positive.
type Time = time.Duration

// A Send queues a message. It must neither block nor retain the slice.
type Send func(message []byte)

// The kinds of messages. The values are part of the wire format.
const (
	renewMessage = iota + 1
	releaseMessage
	leaseMessage
	revokeMessage
	invalidationMessage
	partMessage
	grantMessage
	changedMessage
)

const (
	// MaxValue is the size of the largest value that is granted. It is enough for the options of a
	// large WordPress site, and delays the invalidations queued behind it only by milliseconds.
	MaxValue = 4 << 20
	// MaxKey is the length of the longest key that is granted.
	MaxKey = 1 << 10

	// maxGrant limits a reassembled grant. It allows for the largest value, plus the names of the
	// region and the key.
	maxGrant = MaxValue + 4*MaxKey
	// partSize keeps each message small enough that the link does not let other messages overtake
	// it.
	partSize = 60 << 10
)

// ErrMessage is the error for a malformed message.
var ErrMessage = errors.New("a malformed message about a partial copy")

// A fingerprint is a hash of a region and a key. If two keys collide, a holder caches at most one
// of them, and a write to either invalidates it.
type fingerprint uint64

func fingerprintOf(region, key string) fingerprint {
	return fingerprint(xxh3.HashStringSeed(key, xxh3.HashString(region)))
}

func appendHead(b []byte, kind byte, session uint64) []byte {
	return binary.AppendUvarint(append(b, kind), session)
}

func appendKeyMessage(b []byte, kind byte, session uint64, f fingerprint) []byte {
	return binary.BigEndian.AppendUint64(appendHead(b, kind, session), uint64(f))
}

// withClockMargin lengthens a duration by 1/64, in case this host's clock runs faster than the
// lease holder's.
func withClockMargin(d time.Duration) time.Duration { return d + d/64 }
