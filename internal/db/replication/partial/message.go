// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/zeebo/xxh3"
)

// Time is that of a monotonic clock of one process. It is positive.
type Time = time.Duration

// A Send queues a message, which it does not keep. It must not block.
type Send func(message []byte)

// The kinds of messages. These are wire numbers.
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
	// MaxValue is the size of the largest value that is granted. It has room for the options of a large WordPress site, and
	// delays the recalls behind it by milliseconds.
	MaxValue = 4 << 20
	// MaxKey is the length of the longest key that is granted.
	MaxKey = 1 << 10

	// maxGrant has room for the names of the region and the key beside the largest value.
	maxGrant = MaxValue + 4*MaxKey
	// partSize keeps messages so small that the link does not let others overtake them.
	partSize = 60 << 10
)

// ErrMessage is the error for a malformed message.
var ErrMessage = errors.New("a malformed message about a partial copy")

// A fingerprint stands for a key. Of two keys with the same one, a holder has at most one, and a write of either recalls it.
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

// withClockMargin allows for a clock that runs faster than that of a lease's holder.
func withClockMargin(d time.Duration) time.Duration { return d + d/64 }
