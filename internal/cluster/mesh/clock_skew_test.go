// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/binary"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// A timestamp in a peer's progress report (frameFront) does not advance the local clock if it is more than
// MaxSkew ahead. The peer's clock may have jumped since its last heartbeat was checked.
func TestFrontierAheadIsIgnored(t *testing.T) {
	for ahead, followed := range map[time.Duration]bool{400 * time.Millisecond: true, 10 * time.Second: false} {
		l, stop := loneLink()
		defer stop()
		clock, now := new(cache.Clock), time.Now()
		l.m.c.Clock, l.m.c.MaxSkew, l.m.c.Now = clock, 500*time.Millisecond, func() time.Time { return now }
		frame := make([]byte, 24)
		binary.BigEndian.PutUint64(frame, cache.StampAt(now.Add(ahead).UnixMilli(), 0).Time)
		if err := l.handle(frameFront, frame); err != nil {
			t.Fatal(err)
		}
		if got := clock.Ahead(now.UnixMilli()) > 0; got != followed {
			t.Errorf("frontier %v ahead: clock advanced = %v, want %v", ahead, got, followed)
		}
	}
}
