// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"lateral/internal/base/borrow"
)

// takeUrgent returns the frames from Queue first, and then the frames from SendExpress in order. A burst is
// spread over buffers of bounded size.
func TestExpressFramesOfABurst(t *testing.T) {
	const express FrameType = 48
	random, sizes := rand.NewChaCha8([32]byte{}), rand.New(rand.NewPCG(1, 1))
	var out Outbox
	var blocks [][]byte
	var rest []byte
	for range 100 {
		var queued, frames []byte
		for range sizes.IntN(40) {
			payload := make([]byte, sizes.IntN(fragmentSize>>sizes.IntN(8)+1))
			random.Read(payload)
			out.SendExpress(express, payload, false)
			frames = AppendFrame(frames, express, payload)
		}
		if sizes.IntN(2) == 0 {
			queued = appendAck(nil, sizes.Uint64())
			out.Queue(queued)
		}
		if out.ExpressIdle() != (len(frames) == 0) {
			t.Fatalf("with %d bytes queued, idle is %t; want idle only when empty", len(frames), out.ExpressIdle())
		}
		blocks, rest = out.takeUrgent(blocks[:0], rest[:0])
		if got := append(bytes.Join(blocks, nil), rest...); !bytes.Equal(got, append(queued, frames...)) {
			t.Fatalf("takeUrgent returned %d bytes that differ from the %d queued", len(got), len(queued)+len(frames))
		}
		for _, b := range append(blocks, rest) {
			if len(b) > borrow.MaxPooled+len(queued) {
				t.Fatalf("a buffer has %d bytes, which exceeds the pooled size", len(b))
			}
		}
		for _, b := range blocks {
			borrow.Return(b)
		}
	}
}
