// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"

	"lateral/cache"
)

// OfFault returns the finding for a fault of the mesh.
func OfFault(f cache.Fault) Finding {
	if f.Kind == cache.FaultSettings {
		return Finding{Severity: Warning, Saw: f.Text, Why: "clients get different answers from these nodes",
			Do: "give all nodes the same value, and restart those that changed one at a time; a reload does not apply it"}
	}
	if f.Kind == cache.FaultDisk {
		return Finding{Severity: Failure, Saw: f.Text, Why: "the files of that node fall behind its memory, or fill their disk",
			Do: "make room in its state directory, or repair the disk; the service catches up by itself, so do not stop it"}
	}
	return Finding{Severity: Warning, Saw: f.Text, Why: "every write to the region fails there",
		Do: "follow the message; lateral mesh lists missing nodes and links"}
}

// addFaults adds what the members report of themselves to the findings on modes. All members see
// a difference in settings, so it is listed once.
func (g *groupView) addFaults(all []Finding) []Finding {
	listed := map[cache.Fault]bool{}
	for i := range g.Members {
		m := &g.Members[i]
		for _, fault := range m.Faults {
			f := OfFault(fault)
			f.Check = checkRegions
			if fault.Kind == cache.FaultSettings {
				fault.Text = ""
			} else {
				f.Saw = m.Host + ": " + f.Saw
				fault.Text = f.Saw
			}
			mode := slices.IndexFunc(all, func(o Finding) bool { return fault.Key == "Mode" && slices.Contains(o.About, fault.Region) })
			switch {
			case listed[fault]:
			case mode >= 0:
				all[mode].Details = append(all[mode].Details, f.Saw)
			default:
				all = append(all, f)
			}
			listed[fault] = true
		}
	}
	return all
}
