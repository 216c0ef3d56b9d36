// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"

	"lateral/cache"
	"lateral/internal/doctor"
	"lateral/internal/inspect"
)

// exactRegions reports the groups of running exact regions.
func exactRegions(running []cache.Status) doctor.Check {
	return doctor.Check{Name: "exact", Run: func(context.Context) (out []doctor.Finding) {
		for _, x := range inspect.ExactRegions(running) {
			f := doctor.Finding{Saw: x.Summary(), Details: append([]string{x.Roles()}, x.Warnings...)}
			switch {
			case x.Disk != nil && x.Disk.Problem != "":
				f.Severity, f.Why = doctor.Warning, "a member acknowledges only what is on its disk"
				f.Do = "make room for " + quoted(x.Disk.Dir) + ", or mend its disk; the member then goes on by itself"
			case x.Joining, x.Pending != "":
				f.Severity, f.Why = doctor.Warning, cmp.Or(x.Pending, "this member has not caught up with its group")
				f.Do = "wait for lateral mesh to pass before you stop a host; if it lasts, the member's link or host is slower than the writes"
			case x.Problem != "":
				f.Severity, f.Why = doctor.Warning, "every command needs a majority of the voters"
				f.Do = "restore the missing members or links; if most voters have ended for good:\n    lateral recover " + quoted(x.Region)
			case x.Disk != nil && x.Disk.Damage != "":
				f.Severity, f.Why = doctor.Warning, "this member's files were damaged, and it has new ones"
				f.Do = "check the disk, and remove the files *.damaged in " + quoted(x.Disk.Dir)
			case len(x.Warnings) > 0:
				f.Severity, f.Why = doctor.Warning, "a failure can stop the region or split it"
				f.Do = "hold the region on at least three hosts, with the same settings and a state directory on a disk"
			}
			out = append(out, f)
		}
		return out
	}}
}
