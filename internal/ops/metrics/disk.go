// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"cmp"

	"lateral/internal/base/cache"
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
	{name: "disk_fault_info", help: "Cause of the last failure of the region's disk tier, even if it has recovered (full, read_only, permission, io, locked, deleted, corrupt, other), or none.",
		labels: []string{"cause"}, of: func(d *disk) []string { return []string{cmp.Or(d.Cause, "none")} }},
}

var diskFamilies = []family[disk]{
	boolGauge("disk_works", "1 if the region's disk tier works; otherwise the region continues in memory.", func(d *disk) bool { return d.Works }),
	gauge("disk_elements", "Elements on disk.", sum, func(d *disk) float64 { return float64(d.Elements) }),
	gauge("disk_tombstones", "Tombstones on disk.", sum, func(d *disk) float64 { return float64(d.Tombstones) }),
	gauge("disk_bytes", "Bytes of keys and records on disk.", sum, func(d *disk) float64 { return float64(d.Bytes) }),
	gauge("disk_file_bytes", "Size of the file in bytes.", sum, func(d *disk) float64 { return float64(d.FileBytes) }),
	gauge("disk_max_elements", "Maximum elements on disk (MaxKeySize); absent if there is no limit.", sum, func(d *disk) float64 { return limit(int64(d.MaxElements)) }),
	gauge("disk_max_bytes", "Maximum bytes of keys and records on disk (MaxDiskBytes); absent if there is no limit.", sum, func(d *disk) float64 { return limit(d.MaxBytes) }),
	gauge("disk_queued", "Changes waiting to be written.", sum, func(d *disk) float64 { return float64(d.Queued) }),

	count("disk_hits_total", "Gets that missed memory and hit the disk.", func(d *disk) uint64 { return d.Hits }),
	count("disk_misses_total", "Gets that missed the disk.", func(d *disk) uint64 { return d.Misses }),
	count("disk_expired_total", "Expired elements found on disk or deleted from it.", func(d *disk) uint64 { return d.Expired }),
	count("disk_written_total", "Elements written.", func(d *disk) uint64 { return d.Written }),
	count("disk_removed_total", "Elements deleted because they were removed, or because memory has a newer version.", func(d *disk) uint64 { return d.Removed }),
	count("disk_evicted_total", "Elements evicted to stay within the limits, oldest first.", func(d *disk) uint64 { return d.Evicted }),
	count("disk_lost_total", "Elements not written to disk, because the queue was full (MaxPurgatorySize) or the disk had failed.", func(d *disk) uint64 { return d.Lost }),
	count("disk_wiped_total", "Times the disk tier was cleared because removals overflowed the queue.", func(d *disk) uint64 { return d.Wiped }),
	count("disk_harmed_total", "Corrupt files, which were quarantined.", func(d *disk) uint64 { return d.Harmed }),
	count("disk_packed_total", "Compactions of files.", func(d *disk) uint64 { return d.Packed }),
	count("disk_failures_total", "Failed attempts to use the disk.", func(d *disk) uint64 { return d.Failures }),
	count("disk_restored_total", "Elements and tombstones restored from the previous run.", func(d *disk) uint64 { return d.Restored }),
	count("disk_unproven_total", "Files of the previous run that were not used, because peers may have removed elements since.", func(d *disk) uint64 { return d.Unproven }),
}
