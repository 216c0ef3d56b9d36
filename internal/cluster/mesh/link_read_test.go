// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A link keeps its large read buffer between occasional large frames, and releases it when they stop.
func TestReadBufferFollowsTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		in := newConnReader(ours)
		receive := func(bytes int) {
			go theirs.Write(make([]byte, bytes))
			if _, err := io.ReadFull(in, make([]byte, bytes)); err != nil {
				t.Fatal(err)
			}
			in.resizeBuffer()
		}
		receive(2 * smallInput)
		for range 1000 {
			time.Sleep(time.Millisecond)
			receive(100)
		}
		if got := in.Size(); got != largeInput {
			t.Errorf("buffer size a second after a large frame = %d, want %d", got, largeInput)
		}
		time.Sleep(calmAfter)
		receive(100)
		if got := in.Size(); got != smallInput {
			t.Errorf("buffer size after %v of small frames = %d, want %d", calmAfter, got, smallInput)
		}
	})
}
