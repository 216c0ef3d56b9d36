// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"lateral/cache"
)

// lookVersion is the first version that answers inspection requests.
const lookVersion = 4

const (
	// maxLooks is how many requests of one link are processed at once: each may pass over a
	// whole region.
	maxLooks = 4
	// maxLookKeys bounds the keys of one request: the answer has about 600 bytes of JSON for
	// each.
	maxLookKeys = 512
	// maxLookBytes bounds the keys of one frame in either direction; base64 adds a third.
	maxLookBytes = 2 << 20
	// settlePatience bounds how long a settle waits.
	settlePatience = 5 * time.Second
	// maxLookLevel is the level of the largest sketch that a request may ask for: 384 KiB.
	maxLookLevel = 14
)

// Kinds of inspection requests.
const (
	lookSum    = "sum"    // sum of a digest, and a sketch if it differs
	lookFind   = "find"   // the keys of digest words
	lookKeys   = "keys"   // what is known of keys
	lookSettle = "settle" // answered once everything written on the peer is replicated
	lookSurvey = "survey" // which members it receives from and reaches; Of forwards the request to another member
)

// inspectRequest asks a peer what it holds.
type inspectRequest struct {
	Kind   string   `json:"kind"`
	Region string   `json:"region,omitempty"`
	From   int      `json:"from,omitempty"` // buckets
	To     int      `json:"to,omitempty"`
	Sum    [2]id    `json:"sum,omitzero"` // of the asker's digest there
	Level  int      `json:"level,omitempty"`
	Salt   id       `json:"salt,omitzero"`
	Words  []byte   `json:"words,omitempty"`
	Keys   [][]byte `json:"keys,omitempty"`
	Of     id       `json:"of,omitzero"`

	History json.RawMessage `json:"history,omitempty"`
}

type inspectResponse struct {
	Error    string        `json:"error,omitempty"`
	Sum      [2]id         `json:"sum,omitzero"`
	Elements int           `json:"elements,omitempty"`
	Sketch   []byte        `json:"sketch,omitempty"`
	Keys     [][]byte      `json:"keys,omitempty"`
	More     bool          `json:"more,omitempty"` // there are more keys than a frame holds
	Known    []cache.Known `json:"known,omitempty"`

	Survey  *cache.Surveyed `json:"survey,omitempty"`
	History json.RawMessage `json:"history,omitempty"`
}

// A Knower is a Region that can tell what it knows of a key.
type Knower interface {
	Known(now int64, key string) cache.Known
	Size() int // elements of any state
}

var (
	errTooOld = errors.New("it speaks an older version of the protocol, which cannot be asked")
	errGone   = errors.New("its link ended while it was asked")
	errSilent = errors.New("it did not answer in time")
)

// inspect sends a request to one peer and waits for the response.
func (l *Link) inspect(ctx context.Context, q inspectRequest) (*inspectResponse, error) {
	if l.peerHello.Version < lookVersion {
		return nil, errTooOld
	}
	ctx, cancel := context.WithTimeout(ctx, settlePatience+time.Second)
	defer cancel()
	answers := make(chan got, 1)
	g := &l.m.gets
	number := g.ask(answers)
	defer g.forget(number)
	if !g.on(l, number) {
		return nil, errGone
	}
	l.Queue(appendJSONOf(frameLook, number, q))
	select {
	case a := <-answers:
		switch {
		case a.saw == nil:
			return nil, errGone
		case a.saw.Error != "":
			return nil, errors.New(Clean(a.saw.Error, maxReason))
		}
		return a.saw, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errSilent, ctx.Err())
	}
}

// appendJSONOf returns a frame with a number and JSON.
func appendJSONOf(t FrameType, number uint64, v any) []byte {
	p, err := json.Marshal(v)
	if err != nil { // our own types always marshal
		panic(err)
	}
	return AppendFrame(nil, t, append(binary.BigEndian.AppendUint64(nil, number), p...))
}

func (l *Link) takeSaw(s *Payload) error {
	number := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	a := new(inspectResponse)
	if err := s.JSON(a); err != nil {
		a = &inspectResponse{Error: err.Error()} // the user can ask again; the link stays up
	}
	l.m.gets.deliver(l, number, got{saw: a})
	return nil
}
