// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
)

// Stalls measures the pace of this host. A round trip cannot tell which of its two ends is slow. But a timer that fires
// late can, and so can files that are behind, and links of which most are late or lossy.
type Stalls struct {
	core       *core
	memberList *MemberList

	own             paceGauge
	late            time.Duration // the moving average of how late its timers fire
	diskOrLinksFail bool          // its disk or its links fail, as of the last review
}

// faultDelay is what a failing disk or failing links count as. Any host that is not slow outpaces it.
const faultDelay = 2 * paceFactor * slowDelay

// run samples until ctx ends. A witness and a host without peers delay no writes, and count as prompt.
func (s *Stalls) run(ctx context.Context) {
	for turn := 0; !s.core.host.Witness && ctx.Err() == nil; turn++ {
		alone := !s.memberList.hasPeers.Load()
		pause := stallPause(turn)
		if alone {
			pause = time.Second
		}
		due := time.Now().Add(pause)
		sleep.For(ctx, pause)
		if s.core.host.Stall != nil {
			sleep.For(ctx, s.core.host.Stall())
		}
		s.note(max(time.Since(due), 0), alone)
	}
}

// stallPause spreads the samples evenly over 100 ms, which is the period of a CPU quota. At a fixed distance they could
// all fall into the part of each period in which the process runs.
func stallPause(turn int) time.Duration { return time.Duration(50+turn%100*61%100) * time.Millisecond }

func (s *Stalls) note(late time.Duration, alone bool) {
	s.core.mu.Lock()
	defer s.core.mu.Unlock()
	s.late += (late - s.late) / 8
	s.own.add(time.Now(), max(late, faultDelay*time.Duration(bit(s.diskOrLinksFail))))
	if alone {
		s.own = paceGauge{}
	}
	if s.own.slow == s.core.state.Slow {
		return
	}
	s.core.state.Slow = s.own.slow
	s.core.wake()
	if s.own.slow {
		s.core.config.Logger.Warn("this host is slow", "wait_for_processor", s.late.Round(time.Millisecond), "disk_or_links_fail", s.diskOrLinksFail)
	} else {
		s.core.config.Logger.Info("this host is no longer slow")
	}
}

// Stalls reports whether this process lacks a processor, so that its measurements of other hosts mean nothing.
func (s *Stalls) Stalls() bool {
	s.core.mu.Lock()
	defer s.core.mu.Unlock()
	return s.late > slowDelay
}
