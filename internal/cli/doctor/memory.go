// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/console"
	"lateral/internal/doctor"
	"lateral/internal/inspect"
)

// memory reports how full the running services are, and whether their limits fit into the RAM, of
// which 0 is unknown.
func memory(running []cache.Status, ram int64) doctor.Check {
	return doctor.Check{Name: "memory", Run: func(context.Context) (out []doctor.Finding) {
		var limits int64
		for i := range running {
			m := &running[i].Memory
			if m.Policy == "" { // a version that knows no limit
				continue
			}
			limits += m.Limit
			out = append(out, memoryFinding(running[i].Service, m))
		}
		if ram > 0 && limits > ram {
			// Several services with the default limit are usual, and most stay far below it.
			out = append(out, doctor.Finding{Saw: fmt.Sprintf("the limits of all services add up to %s, and the host has %s: "+
				"set --maxmemory if all of them may fill up", console.Bytes(limits), console.Bytes(ram))})
		}
		return out
	}}
}

func memoryFinding(service string, m *cache.MemoryStatus) doctor.Finding {
	trouble := inspect.MemoryTrouble(m)
	if trouble == "" {
		return doctor.Finding{Saw: service + ": " + inspect.MemoryUse(m)}
	}
	f := doctor.Finding{Severity: doctor.Warning, Saw: service + ": " + trouble,
		Why: inspect.MemoryUse(m) + "; most of it is in " + inspect.MemoryFillers(m), Do: inspect.MemoryRemedy}
	if m.Refusing {
		f.Severity = doctor.Failure
	}
	return f
}
