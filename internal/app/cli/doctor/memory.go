// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/app/console"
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
			if m.Policy == "" { // an older version without a memory limit
				continue
			}
			limits += m.Limit
			found := findingsOf("memory", running[i])
			if len(found) == 0 {
				found = []doctor.Finding{{Saw: running[i].Service + ": " + health.MemoryUse(m)}}
			}
			out = append(out, found...)
		}
		if ram > 0 && limits > ram {
			// This is only a note. Several services with the default limit are common, and most
			// stay far below it.
			out = append(out, doctor.Finding{Saw: fmt.Sprintf("the limits of all services add up to %s, and the host has %s: "+
				"set --maxmemory if all of them may fill up", console.Bytes(limits), console.Bytes(ram))})
		}
		return out
	}}
}
