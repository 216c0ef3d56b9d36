// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"time"

	"lateral/internal/cluster/rawsock"
	"lateral/internal/ops/sysinfo"
)

// Defaults that follow from the CPU quota and the limit of open files.

const (
	defaultBusyPoll = 200 * time.Microsecond
	// pollingCPUs is the smallest CPU quota under which polling is on by default. It keeps one
	// processor busy, and the kernel stops all threads of a process that has used up its quota.
	pollingCPUs = 2
)

// busyPollTime returns the flag's value, or else the default under a CPU quota, of which 0 is none.
func busyPollTime(flag *time.Duration, quota float64) (time.Duration, error) {
	switch {
	case flag == nil && quota > 0 && quota < pollingCPUs:
		return 0, nil
	case flag == nil:
		return defaultBusyPoll, nil
	case *flag < 0 || *flag > rawsock.MaxBusyPoll:
		return 0, fmt.Errorf("--busy-poll is %v, and must be from 0 to %v", *flag, rawsock.MaxBusyPoll)
	}
	return *flag, nil
}

func (v *service) enableBusyPoll() error {
	quota := sysinfo.CPUQuota()
	d, err := busyPollTime(v.options.BusyPoll, quota)
	if err != nil {
		return err
	}
	if d == 0 && v.options.BusyPoll == nil {
		v.log.Info("busy polling is off under the CPU quota", "cpus", quota)
	}
	rawsock.EnableBusyPoll(d)
	return nil
}

// clientCeiling returns for how many RESP clients the process has descriptors; 0 if that is not known.
func clientCeiling() int {
	files, _, err := sysinfo.FileLimit()
	if err != nil {
		return 0
	}
	return sysinfo.ClientsFor(files)
}
