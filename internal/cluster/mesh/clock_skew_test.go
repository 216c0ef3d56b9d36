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

// A heartbeat that has waited in a socket during a pause is no evidence of a wrong clock.
func TestPauseIsNoClockSkew(t *testing.T) {
	const ms, pause = time.Millisecond, 12 * time.Second
	for name, c := range map[string]struct{ previous, least, trip, want time.Duration }{
		"a short round trip":                     {0, 299 * ms, 2 * ms, 300 * ms},
		"this host was paused":                   {0, -pause, pause + ms, 0},
		"the peer was paused":                    {0, -ms, pause + ms, 0},
		"a pause keeps a known skew":             {time.Hour, time.Hour - pause, pause + ms, time.Hour},
		"a slow link shows a clock that is fast": {0, time.Hour, time.Second, time.Hour},
		"a slow link shows a clock that is slow": {0, -time.Hour - time.Second, time.Second, -time.Hour},
	} {
		if got := estimateSkew(c.previous, c.least, c.trip); got != c.want {
			t.Errorf("%s: skew = %v, want %v", name, got, c.want)
		}
	}
}
