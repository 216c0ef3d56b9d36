// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"fmt"
	"os"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/sysinfo"
)

// checkResources adds a warning for each setting that lets the service start, but fails later on
// this machine.
func (s launchSpec) checkResources(v *Service, o *service.Options, plan *service.Plan) {
	if s.forOtherHost() {
		return
	}
	warn := func(name string, p *console.Problem) {
		v.Resources = append(v.Resources, ccf.Finding{File: v.Settings[name].Where, Severity: ccf.Warning, Saw: p.Saw, Why: p.Why, Do: p.Do})
	}
	if ram := sysinfo.RAM(); ram > 0 && plan.MaxMemory > ram {
		warn("maxmemory", &console.Problem{
			Saw: fmt.Sprintf("maxmemory is %s, but this machine has only %s of RAM", console.Bytes(plan.MaxMemory), console.Bytes(ram)),
			Why: "the keys could use nearly all of the RAM, and leave none for other programs", Do: "choose a smaller size, or a share such as 50%"})
	}
	if err := s.checkBackupDir(o.BackupDir()); err != nil {
		p := console.ProblemOf(err)
		warn("backup-dir", &console.Problem{Saw: p.Saw, Why: "every backup to backup-dir will fail", Do: p.Do})
	}
}

// checkBackupDir returns an error unless dir is "", or is a directory that the service can write
// to. The service does not create the directory, because its absence may mean that a disk is not
// mounted.
func (s launchSpec) checkBackupDir(dir string) error {
	if dir == "" {
		return nil
	}
	if missing(dir) {
		return &console.Problem{Saw: dir + " does not exist", Do: "create the directory or mount its disk, and make it writable for " + s.user()}
	}
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return &console.Problem{Saw: dir + " is not a directory", Do: "choose a directory"}
	}
	// The guide tells operators to add ReadWritePaths= in an override, so the packaged unit's sandbox
	// says nothing then. The directory's permissions still apply.
	if s.sandboxed() && s.unit.alteredBy() != "" {
		s.unit = nil
	}
	return s.checkWritable(dir)
}

// checkDiskTiers reports why the service would refuse to load the disk tiers that its databases had in
// an earlier release.
func (s launchSpec) checkDiskTiers(v *Service, o *service.Options, plan *service.Plan) {
	if s.forOtherHost() {
		return
	}
	regions, err := o.CheckDiskTiers(plan)
	if err == nil {
		for _, name := range regions {
			v.Resources = append(v.Resources, ccf.Finding{File: s.origin, Severity: ccf.Note, Saw: "the next start loads the disk tier of " + textfmt.Region(name) + " into memory",
				Why: "only cache regions keep a disk tier", Do: "keep the DiskPath line until then"})
		}
		return
	}
	f := finding(ccf.Pos{File: s.origin}, err)
	if regions == nil && v.runningPID != 0 {
		f.Severity, f.Why, f.Do = ccf.Warning, "the running service may be writing to the files, so it is unknown whether their keys fit into memory", "check again"
	}
	v.Resources = append(v.Resources, f)
}
