// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"lateral/internal/changelog"
	"lateral/internal/netconn"
	"lateral/internal/valuecodec"
)

// Magic opens every connection of this protocol.
const Magic = netconn.Magic

// Limits of the protocol, each checked before anything is allocated.
const (
	maxHello   = 256 << 10               // 4,000 regions with names of 50 bytes
	maxRow     = 1 << 20                 // 4,096 members of 250 bytes
	maxControl = 64 << 10                // acks, heartbeats, reasons
	maxGet     = 72 << 10                // the longest key and region name
	maxData    = changelog.MaxRecord + 8 // one record of the largest value
	maxSketch  = 4 << 20                 // the largest sketch, or the hash of each element decoded of it
	maxKeys    = 192 << 10               // the size at which a frame of keys is sent, plus the longest key
	maxNames   = 4096                    // regions per log
	maxReason  = 1 << 10                 // bytes of a peer's text that are logged or displayed

	maxName       = 255          // bytes of a name that identifies a member: it appears in logs, tables and every row
	maxSiblings   = 64           // siblings per hello that health.Mesh looks for
	maxNamesFrame = maxHello / 2 // the size at which a frame of names is sent: half of the limit
	maxMessage    = 1<<20 + 16   // a message with its channel: a slow link can queue at least a few of them
)

// A frameType is the type of a frame. These are wire numbers: only append to the list.
type frameType byte

const (
	frameHello       frameType = iota + 1 // identity of the sender (JSON)
	frameResume                           // how far the sender has read the receiver's log
	frameNames                            // numbers of regions in the sender's log
	frameChanges                          // records of the sender's log
	frameAck                              // how far the receiver's log is applied
	frameBeat                             // heartbeat with the sender's clock
	frameRow                              // the sender's links (JSON)
	frameGap                              // changes that the receiver has not read are lost
	frameGet                              // requests an element
	frameReply                            // the element, or a miss
	frameRoot                             // sync, asker: sum of the digest of a region
	frameSame                             // sync, answerer: the sum is the same
	frameCells                            // sync, answerer: sketch of the digest
	frameOn                               // sync, asker: requests one more frame of keys
	frameKeys                             // sync, answerer: keys and versions for the requested hashes
	frameWant                             // sync, asker: keys whose elements it lacks
	frameElements                         // sync, both: elements
	frameNext                             // sync, answerer: the step is complete
	frameWhich                            // sync, asker: hashes that only the answerer has
	frameGoaway                           // the sender closes this link, with the reason
	frameShares                           // regions created since the hello (JSON)
	frameRound                            // sync, asker: starts comparing all regions
	frameEnd                              // sync, asker: all are compared
	frameEnded                            // sync, answerer: what it lacked is merged
	frameTouches                          // elements that were read recently
	frameTake                             // requests a vote to take an element out exactly once
	frameVote                             // the vote, or the reason for a refusal
	frameAsk                              // requests a lease
	frameLease                            // grants it
	frameHold                             // keep this key out of memory
	frameHeld                             // the key is out of memory
	frameRelease                          // ends a hold
	frameFill                             // bootstrap, asker: requests all elements of some buckets
	frameShare                            // bootstrap, answerer: number of elements that follow
	frameLater                            // sync, answerer: it is itself being bootstrapped
	frameMessage                          // for clients that subscribe to a channel
	frameReckon                           // members that the sender waits for before it purges a tombstone
	frameFront                            // the sender's frontier, and what it knows of the others'
	frameReplay                           // the whole log follows; values come by a sync
	frameLook                             // inspection request (JSON)
	frameSaw                              // inspection response (JSON)
	frameExact                            // a message of an exact region, or a part of one
	frameFragment                         // bytes of the ordered lane
	framePriority                         // changes of session regions, ahead of their place in the log
	framePriorityAck                      // how far these are applied
	frameLoaded                           // regions of which the sender has a full copy (JSON)
	frameHealth                           // whether the sender waits for the receiver, and more (JSON)
	frameOrder                            // a message of package order
	frameStable                           // how much of the sender's log all members have
	frameRelay                            // records of a lost primary's log
	frameCoverage                         // which writes a region of the sender has had
)

var frameTexts = [...]string{"?", "hello", "resume", "names", "changes", "ack", "beat", "row", "gap", "get", "reply",
	"root", "same", "cells", "on", "keys", "want", "elements", "next", "which", "goaway", "shares", "round", "end", "ended", "touches", "take", "vote",
	"ask", "lease", "hold", "held", "release",
	"fill", "share", "later", "message", "reckon", "front", "replay", "look", "saw", "exact",
	"fragment", "priority", "priority-ack", "loaded", "health", "order", "stable", "relay", "coverage"}

func (t frameType) String() string {
	if int(t) < len(frameTexts) {
		return frameTexts[t]
	}
	return fmt.Sprintf("type %d", byte(t))
}

// limit returns the longest payload of a frame.
func (t frameType) limit() int {
	switch t {
	case frameHello:
		return maxHello
	case frameRow:
		return maxRow
	case frameChanges, frameReply, frameElements:
		return maxData
	case frameOrder, frameRelay:
		return maxData + maxMessage
	case frameCells, frameWhich, frameLook, frameSaw:
		return maxSketch
	case frameKeys, frameWant, frameFragment:
		return maxKeys
	case frameMessage, frameExact, framePriority:
		return maxMessage
	case frameGet, frameTouches, frameTake, frameHold:
		return maxGet
	case frameNames, frameShares, frameLoaded:
		return maxHello
	}
	return maxControl
}

// ErrProtocol is wrapped by every error about the contents of a peer's frames.
var ErrProtocol = errors.New("protocol error")

func protocolErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrProtocol}, args...)...)
}

const headerSize = 5

// appendFrame appends a frame with the payload.
func appendFrame(b []byte, t frameType, payload []byte) []byte {
	return append(appendHeader(b, t, len(payload)), payload...)
}

func appendHeader(b []byte, t frameType, n int) []byte {
	return binary.BigEndian.AppendUint32(append(b, byte(t)), uint32(n))
}

// readFrame reads one frame into buf. The buffer grows as needed up to the limit of the
// frame's type, and never beyond twice what has arrived.
func readFrame(r io.Reader, buf []byte) (frameType, []byte, error) {
	var head [headerSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, buf, err
	}
	t, n, err := parseHeader(head[:])
	if err != nil {
		return 0, buf, err
	}
	buf, err = readBody(r, buf[:0], n)
	return t, buf, err
}

// parseHeader returns the type of a frame and the length of its payload.
func parseHeader(head []byte) (frameType, int, error) {
	t, n := frameType(head[0]), int(binary.BigEndian.Uint32(head[1:]))
	if t == 0 || int(t) >= len(frameTexts) {
		return 0, 0, fmt.Errorf("%w: a frame of unknown %s", ErrProtocol, t)
	}
	if n > t.limit() {
		return 0, 0, fmt.Errorf("%w: a %s frame declares %d bytes, at most %d are allowed", ErrProtocol, t, n, t.limit())
	}
	return t, n, nil
}

// firstPiece is how much is allocated before any of the declared payload has arrived.
const firstPiece = 1 << 20

func readBody(r io.Reader, buf []byte, n int) ([]byte, error) {
	for len(buf) < n {
		have := len(buf)
		piece := min(n-have, max(firstPiece, have))
		if cap(buf)-have < piece {
			grown := make([]byte, have, have+piece)
			copy(grown, buf)
			buf = grown
		}
		buf = buf[:have+piece]
		if _, err := io.ReadFull(r, buf[have:]); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return buf[:have], err
		}
	}
	return buf, nil
}

// A scan reads fields from a payload.
type scan struct{ valuecodec.Reader }

func newScan(payload string) *scan { return &scan{valuecodec.Reader{Rest: payload}} }

func (s *scan) err(t frameType) error {
	if s.Bad != "" {
		return fmt.Errorf("%w: a %s frame that ends in the middle of a field", ErrProtocol, t)
	}
	return nil
}
