// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
)

// memory returns the check of the running services' memory use, and of whether their limits fit
// into the host's RAM. ram is in bytes, or 0 if unknown.
func memory(running []cache.Status, ram int64) doctor.Check {
	return doctor.Check{Name: "memory", Run: func(context.Context) (out []doctor.Finding) {
		var limits int64
		for i := range running {
			m := &running[i].Memory
			limits += m.Limit
			found := doctor.Finding{Saw: running[i].Service + ": " + health.MemoryUse(m)}
			if ram > 0 && m.Limit > ram {
				found = doctor.Finding{Severity: doctor.Warning,
					Saw: fmt.Sprintf("%s: maxmemory is %s, but the machine has only %s", running[i].Service, console.Bytes(m.Limit), console.Bytes(ram)),
					Why: "the machine runs out of memory before Lateral evicts keys or refuses writes, and the kernel then kills the process",
					Do:  "lower LATERAL_MAXMEMORY or --maxmemory, or remove it to use half of the RAM, and restart the service"}
			}
			out = append(out, found)
		}
		if ram > 0 && limits > ram && len(running) > 1 {
			// This is only a note. Several services with the default limit are common, and most
			// stay far below it.
			out = append(out, doctor.Finding{Saw: fmt.Sprintf("the limits of all services add up to %s, and the host has %s: "+
				"set --maxmemory if all of them may fill up", console.Bytes(limits), console.Bytes(ram))})
		}
		return out
	}}
}
