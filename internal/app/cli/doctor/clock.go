// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
)

const checkClock = "clock"

// clocks returns the check that shows how well the clocks of the hosts agree.
func clocks(running []cache.Status) doctor.Check {
	return doctor.Check{Name: checkClock, Run: func(context.Context) []doctor.Finding {
		skews := health.Skews(running)
		if len(skews) == 0 {
			return nil
		}
		var worst time.Duration
		for _, skew := range skews {
			worst = max(worst, skew.Abs())
		}
		return []doctor.Finding{{Saw: fmt.Sprintf("clocks: %s within %v of this host's", console.Count(len(skews), "other host"), worst.Round(time.Millisecond))}}
	}}
}

// setClockCommand returns a command that synchronizes this machine's clock, or nil if neither
// chronyc nor timedatectl is installed.
func setClockCommand() []string {
	for _, c := range []struct{ program, command string }{{"chronyc", "chronyc makestep"}, {"timedatectl", "timedatectl set-ntp true"}} {
		if _, err := exec.LookPath(c.program); err == nil {
			return []string{c.command}
		}
	}
	return nil
}
