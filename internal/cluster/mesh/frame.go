// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
)

// Magic opens every connection of this protocol.
const Magic = netconn.Magic

// Limits of the protocol, each checked before anything is allocated.
const (
	maxHello       = 256 << 10               // 4,000 regions with names of 50 bytes
	maxRow         = 1 << 20                 // 4,096 members of 250 bytes
	maxControl     = 64 << 10                // default limit, enough for acks, heartbeats and goaway reasons
	MaxKeyFrame    = 72 << 10                // the longest key and region name
	MaxDataFrame   = changelog.MaxRecord + 8 // one record of the largest value
	MaxSketchFrame = 4 << 20                 // the largest sketch, or the hashes of all elements decoded from it
	MaxListFrame   = 192 << 10               // the size at which a frame of keys is flushed, plus the longest key
	MaxNames       = 4096                    // regions per log
	MaxReason      = 1 << 10                 // bytes of a peer's text that are logged or displayed

	// MaxName bounds the bytes in a host, service or endpoint name, which appears in logs, tables
	// and every row.
	MaxName       = 255
	maxSiblings   = 64           // sibling endpoints per hello that health.Mesh checks
	maxNamesFrame = maxHello / 2 // the size at which a names frame is flushed: half of its limit
	// maxMessage bounds a published message with its channel; small enough that a slow link can
	// queue several.
	maxMessage = 1<<20 + 16
)

// A FrameType identifies the kind of a frame. The values are part of the wire format, and are never
// reused.
type FrameType byte

const (
	frameHello   FrameType = 1  // identity of the sender (JSON)
	frameResume  FrameType = 2  // how far the sender has read the receiver's log
	frameNames   FrameType = 3  // numbers of regions in the sender's log
	frameChanges FrameType = 4  // records of the sender's log
	frameAck     FrameType = 5  // how far the receiver's log is applied
	frameBeat    FrameType = 6  // heartbeat with the sender's clock
	frameRow     FrameType = 7  // the sender's links (JSON)
	frameGap     FrameType = 8  // the sender's log has dropped changes that the receiver has not read
	frameGoaway  FrameType = 20 // the sender closes this link, with the reason
	frameShares  FrameType = 21 // regions created since the hello (JSON)
	frameMessage FrameType = 36 // a question to all nodes, or an answer; see survey.Exchange
	// the members that must have a removal before the sender purges its tombstone
	frameReckon FrameType = 37
	frameFront  FrameType = 38 // up to which times the sender, and all members, have every write
	// the sender's whole log follows, but only its removals are to be applied
	frameReplay      FrameType = 39
	frameFragment    FrameType = 43 // bytes of the ordered lane
	framePriority    FrameType = 44 // changes that a writer waits for, sent ahead of their place in the log
	framePriorityAck FrameType = 45 // how far the priority frames are applied
	frameLifeline    FrameType = 56 // opens a lifeline, in place of a hello (JSON)
)

// FrameElements carries elements outside the log. Package repair registers and receives it; this
// package also uses it to send single elements.
const FrameElements FrameType = 17

// BatchFrameSize is the size at which a frame of keys or elements is considered full and is sent.
const BatchFrameSize = 64 << 10

// linkFrames returns the frames that this package receives itself.
func linkFrames() []Frame {
	return []Frame{
		{Type: frameHello, Name: "hello", Needs: cache.AnyPeer, Limit: maxHello, Receive: (*Link).handleSecondHello},
		{Type: frameResume, Name: "resume", Needs: cache.AnyPeer, Receive: (*Link).handleResume},
		{Type: frameNames, Name: "names", Needs: cache.AnyPeer, Limit: maxHello, Receive: (*Link).handleNames},
		{Type: frameChanges, Name: "changes", Needs: cache.AnyPeer, Limit: MaxDataFrame, Receive: (*Link).applyChanges},
		{Type: frameAck, Name: "ack", Needs: cache.AnyPeer, Receive: (*Link).handleAck},
		{Type: frameBeat, Name: "beat", Needs: cache.AnyPeer, Receive: (*Link).handleHeartbeat},
		{Type: frameRow, Name: "row", Needs: cache.AnyPeer, Limit: maxRow, Receive: (*Link).handleRow},
		{Type: frameGap, Name: "gap", Needs: cache.AnyPeer, Receive: (*Link).handleGap},
		{Type: frameGoaway, Name: "goaway", Needs: cache.AnyPeer, Receive: (*Link).handleGoaway},
		{Type: frameShares, Name: "shares", Needs: cache.AnyPeer, Limit: maxHello, Receive: (*Link).handleShares},
		{Type: frameMessage, Name: "message", Needs: cache.WitnessPeer, Limit: maxMessage, Receive: (*Link).handleMessage},
		{Type: frameReckon, Name: "reckon", Needs: cache.AnyPeer, Receive: (*Link).handleMemberSet},
		{Type: frameFront, Name: "front", Needs: cache.AnyPeer, Receive: (*Link).handleFrontier},
		{Type: frameReplay, Name: "replay", Needs: cache.AnyPeer, Receive: (*Link).handleReplay},
		{Type: frameFragment, Name: "fragment", Needs: cache.AnyPeer, Limit: MaxListFrame},
		{Type: framePriority, Name: "priority", Needs: cache.AnyPeer, Limit: maxMessage, Receive: (*Link).handlePriority},
		{Type: framePriorityAck, Name: "priority-ack", Needs: cache.AnyPeer, Receive: (*Link).handlePriorityAck},
		{Type: frameLifeline, Name: "lifeline", Needs: cache.AnyPeer, Receive: (*Link).handleLifeline},
	}
}

// ErrProtocol is wrapped by every error about the contents of a peer's frames.
var ErrProtocol = errors.New("protocol error")

// ProtocolErrorf returns an error that wraps ErrProtocol.
func ProtocolErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrProtocol}, args...)...)
}

// HeaderSize is the size of a frame without its payload.
const HeaderSize = 5

// AppendFrame appends a frame with the payload.
func AppendFrame(b []byte, t FrameType, payload []byte) []byte {
	return append(AppendHeader(b, t, len(payload)), payload...)
}

// AppendHeader appends the start of a frame with a payload of n bytes.
func AppendHeader(b []byte, t FrameType, n int) []byte {
	return binary.BigEndian.AppendUint32(append(b, byte(t)), uint32(n))
}

// read reads one frame into buf and returns its type and payload. It enforces the size limit of the
// frame's type. The buffer grows as the payload arrives, so a header that merely declares a large
// size allocates no more than firstPiece.
func (ft *frameTable) read(r io.Reader, buf []byte) (FrameType, []byte, error) {
	var head [HeaderSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, buf, err
	}
	t, n, err := ft.parseHeader(head[:])
	if err != nil {
		return 0, buf, err
	}
	buf, err = readBody(r, buf[:0], n)
	return t, buf, err
}

// parseHeader returns the type of a frame and the length of its payload.
func (ft *frameTable) parseHeader(head []byte) (FrameType, int, error) {
	t, n := FrameType(head[0]), int(binary.BigEndian.Uint32(head[1:]))
	f := ft[t]
	if f == nil {
		return 0, 0, fmt.Errorf("%w: a frame of unknown type %d", ErrProtocol, t)
	}
	if n > f.Limit {
		return 0, 0, fmt.Errorf("%w: a %s frame declares %d bytes, at most %d are allowed", ErrProtocol, f.Name, n, f.Limit)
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
