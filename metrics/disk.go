// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"cmp"

	"lateral/cache"
)

// A disk is the status of one disk auxiliary of a region.
type disk struct {
	region string
	cache.DiskStatus
}

func disksOf(st *cache.Status) (out []disk) {
	for i := range st.Regions {
		for _, d := range st.Regions[i].Disks {
			out = append(out, disk{st.Regions[i].Region, d})
		}
	}
	return out
}

func limit(n int64) float64 {
	if n <= 0 {
		return unknown
	}
	return float64(n)
}

var diskInfos = []info[disk]{
	{name: "disk_fault_info", help: "Why the region's disk tier last did not work, also if it does by now (full, read_only, permission, io, locked, deleted, corrupt, other), or none.",
		labels: []string{"cause"}, of: func(d *disk) []string { return []string{cmp.Or(d.Cause, "none")} }},
}

var diskFamilies = []family[disk]{
	boolGauge("disk_works", "1 if the region's disk tier works; else the region goes on in memory.", func(d *disk) bool { return d.Works }),
	gauge("disk_elements", "Elements on disk.", sum, func(d *disk) float64 { return float64(d.Elements) }),
	gauge("disk_tombstones", "Tombstones on disk.", sum, func(d *disk) float64 { return float64(d.Tombstones) }),
	gauge("disk_bytes", "Bytes of keys and records on disk.", sum, func(d *disk) float64 { return float64(d.Bytes) }),
	gauge("disk_file_bytes", "Bytes of the file.", sum, func(d *disk) float64 { return float64(d.FileBytes) }),
	gauge("disk_max_elements", "Most elements on disk (MaxKeySize); no series if there is no limit.", sum, func(d *disk) float64 { return limit(int64(d.MaxElements)) }),
	gauge("disk_max_bytes", "Most bytes of keys and records on disk (MaxDiskBytes); no series if there is no limit.", sum, func(d *disk) float64 { return limit(d.MaxBytes) }),
	gauge("disk_queued", "Changes that wait to be written.", sum, func(d *disk) float64 { return float64(d.Queued) }),

	count("disk_hits_total", "Gets that memory could not answer and the disk did.", func(d *disk) uint64 { return d.Hits }),
	count("disk_misses_total", "Gets that asked the disk in vain.", func(d *disk) uint64 { return d.Misses }),
	count("disk_expired_total", "Elements found on disk, or cleared away there, over their lifetime.", func(d *disk) uint64 { return d.Expired }),
	count("disk_written_total", "Elements written.", func(d *disk) uint64 { return d.Written }),
	count("disk_removed_total", "Elements deleted because they were removed, or memory has something newer.", func(d *disk) uint64 { return d.Removed }),
	count("disk_evicted_total", "Elements deleted over the limits, the oldest first.", func(d *disk) uint64 { return d.Evicted }),
	count("disk_lost_total", "Elements that did not get to disk: the queue was full (MaxPurgatorySize), or the disk does not work.", func(d *disk) uint64 { return d.Lost }),
	count("disk_wiped_total", "How often the disk started empty because more removals came than could wait.", func(d *disk) uint64 { return d.Wiped }),
	count("disk_harmed_total", "Corrupt files, which were quarantined.", func(d *disk) uint64 { return d.Harmed }),
	count("disk_packed_total", "Compactions of files.", func(d *disk) uint64 { return d.Packed }),
	count("disk_failures_total", "Failed attempts to use the disk.", func(d *disk) uint64 { return d.Failures }),
	count("disk_restored_total", "Elements and tombstones restored from the previous run.", func(d *disk) uint64 { return d.Restored }),
	count("disk_unproven_total", "Files of the previous run that were not used: peers may have removed something since.", func(d *disk) uint64 { return d.Unproven }),
}
