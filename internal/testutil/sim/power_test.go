// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"flag"
	"io"
	"os"
	"strconv"
	"testing"

	"lateral/internal/testutil/lab"
)

var logsFlag = flag.Bool("logs", false, "with TestPersistence: print what the nodes log")

// TestPersistence runs the schedules with simulated disks, which TestSchedules reaches only with many rounds.
func TestPersistence(t *testing.T) {
	var logs io.Writer
	if *logsFlag {
		logs = os.Stdout
	}
	for i := range uint64(lab.Count(few/7, 1000)) {
		seed := firstPowerSeed + 50*i
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			p := Make(seed)
			if r := Run(t, p, logs); len(r.Broken) > 0 {
				tellSchedule(t, report{Seed: seed, Broken: r.Broken, Plan: p.String(), History: r.History})
			}
		})
	}
}
