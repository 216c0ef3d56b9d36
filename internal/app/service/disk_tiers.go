// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"maps"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/tierimport"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/vfs"
)

// CheckDiskTiers returns the databases that still have the disk tier of an earlier release, and the error
// with which the start would refuse to load those tiers. That release may be running, so an error
// without any database may only mean that the files have changed while they were read.
func (o *Options) CheckDiskTiers(p *Plan) (regions []string, err error) {
	dir, _ := o.dirForData() // PersistenceDirs reports the error
	var tiers *tierimport.Import
	for range 3 {
		if tiers, err = tierimport.Find(&nodeenv.Process{CCF: p.Config, Service: o.Service, StateDir: dir, FS: vfs.OS{}}, true); err == nil {
			break
		}
	}
	if tiers == nil {
		return nil, diskTierProblem(err)
	}
	defer tiers.Close()
	limits := tierimport.Limits{Eviction: eviction.Settings{}}
	for name, s := range p.Config.Directives {
		limits.Eviction[name] = s.Value
	}
	maps.Copy(limits.Eviction, p.Stored)
	if p.MaxMemory > 0 {
		limits.Data = memoryBounds(sysinfo.MemoryBounds()).dataLimit(p.MaxMemory)
	}
	return tiers.Regions(), diskTierProblem(tiers.CheckEstimate(time.Now().UnixMilli(), limits))
}

// diskTierProblem converts a tierimport.Refusal to a console.Problem, and returns other errors unchanged.
func diskTierProblem(err error) error {
	if r, ok := errors.AsType[*tierimport.Refusal](err); ok {
		return &console.Problem{Saw: r.Saw, Why: r.Why, Do: r.Do, Err: err}
	}
	return err
}
