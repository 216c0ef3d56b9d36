// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"fmt"
	"slices"
	"testing"
	"testing/fstest"
)

const (
	mountV2 = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
	mountV1 = "40 36 0:36 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n" +
		"37 36 0:33 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n"
)

// kernel returns a fake root file system with the given /proc entries, and with files under /sys/fs/cgroup.
func kernel(cgroup, mountinfo string, files map[string]string) fstest.MapFS {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(cgroup)}, "proc/self/mountinfo": {Data: []byte(mountinfo)}}
	for name, text := range files {
		root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

func TestCgroupLimits(t *testing.T) {
	own := func(file string, n int64) MemoryBound { return MemoryBound{Source: "/sys/fs/cgroup/" + file, Bytes: n} }
	shared := func(file string, n int64) MemoryBound {
		return MemoryBound{Source: "/sys/fs/cgroup/" + file, Bytes: n, Shared: true}
	}
	for name, c := range map[string]struct {
		cgroup, mountinfo string
		files             map[string]string
		memory            []MemoryBound
		cpus              float64
	}{
		"a container of version 2": {"0::/\n", mountV2,
			map[string]string{"memory.max": "500", "memory.high": "max", "cpu.max": "50000 100000"},
			[]MemoryBound{own("memory.max", 500)}, 0.5},
		"no limits": {"0::/a\n", mountV2, map[string]string{"a/memory.max": "max", "a/cpu.max": "max 100000"}, nil, 0},
		"a unit in a slice": {"0::/s/u:1\n", mountV2,
			map[string]string{"s/u:1/memory.high": "300", "s/u:1/cpu.max": "400 100", "s/memory.max": "200", "s/cpu.max": "150 100",
				"other/memory.max": "1"},
			[]MemoryBound{own("s/u:1/memory.high", 300), shared("s/memory.max", 200)}, 1.5},
		"version 1 beside version 2": {"4:memory:/a\n2:cpu,cpuacct:/b\n3:cpuset:/\n0::/\n",
			mountV1 + "46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n",
			map[string]string{"memory/a/memory.limit_in_bytes": "500", "memory/memory.limit_in_bytes": "9223372036854771712",
				"cpu,cpuacct/b/cpu.cfs_quota_us": "200", "cpu,cpuacct/b/cpu.cfs_period_us": "100",
				"cpu,cpuacct/cpu.cfs_quota_us": "-1", "cpu,cpuacct/cpu.cfs_period_us": "100"},
			[]MemoryBound{own("memory/a/memory.limit_in_bytes", 500)}, 2},
		"a mount of the container's group, with a hidden ancestor": {"4:memory:/pods/a b\n",
			`40 36 0:36 /pods/a\040b /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory` + "\n",
			map[string]string{"memory/memory.limit_in_bytes": "500", "memory/memory.stat": "rss 1\nhierarchical_memory_limit 400"},
			[]MemoryBound{own("memory/memory.limit_in_bytes", 500), shared("memory/memory.stat", 400)}, 0},
		"the host's path and no mountinfo": {"0::/docker/abc\n", "", map[string]string{"memory.max": "500"},
			[]MemoryBound{own("memory.max", 500)}, 0},
		"a mount of a sibling": {"0::/ab\n", "30 24 0:26 /a /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n",
			map[string]string{"memory.max": "500"}, nil, 0},
		"outside the namespace": {"0::/../other\n", mountV2, map[string]string{"memory.max": "500"}, nil, 0},
		"no cgroups":            {},
	} {
		root := kernel(c.cgroup, c.mountinfo, c.files)
		if got := memoryLimits(root); !slices.Equal(got, c.memory) {
			t.Errorf("%s: memory %v, want %v", name, got, c.memory)
		}
		if got := cpuQuota(root); got != c.cpus {
			t.Errorf("%s: %v processors, want %v", name, got, c.cpus)
		}
	}
}

func FuzzCgroups(f *testing.F) {
	f.Add("0::/a\n", mountV2, "50000 100000")
	f.Add("4:memory:/a/../..\n", mountV1, "536870912")
	f.Fuzz(func(t *testing.T, cgroup, mountinfo, value string) {
		root := kernel(cgroup, mountinfo, map[string]string{"a/memory.max": value, "a/cpu.max": value, "memory/memory.limit_in_bytes": value,
			"a/memory.stat": "anon " + value + "\nshmem " + value})
		for _, b := range memoryLimits(root) {
			if b.Bytes <= 0 || b.usedByOthers(root) < 0 {
				t.Errorf("bound = %+v, want a positive limit and non-negative usage", b)
			}
		}
		if cpus := cpuQuota(root); !(cpus >= 0) {
			t.Errorf("cpuQuota = %v, want at least 0", cpus)
		}
	})
}

func TestMemoryUsedByOthers(t *testing.T) {
	const own = 100 << 10
	for name, c := range map[string]struct {
		source string
		files  map[string]string
		want   int64
	}{
		"alone, with a full page cache": {"/sys/fs/cgroup/memory.max",
			map[string]string{"memory.current": "900000", "memory.stat": "anon 102400\nfile 700000\nkernel 9000\nshmem 0"}, 0},
		"beside an application with shared memory": {"/sys/fs/cgroup/memory.high",
			map[string]string{"memory.stat": "anon 302400\nanon_thp 5\nfile 700000\nshmem 40000"}, 240000},
		"the limit of a slice": {"/sys/fs/cgroup/s/memory.max",
			map[string]string{"s/memory.stat": "anon 502400", "s/unit/memory.stat": "anon 102400"}, 400000},
		"version 1, with groups below": {"/sys/fs/cgroup/memory/memory.limit_in_bytes",
			map[string]string{"memory/memory.stat": "rss 1\nshmem 2\ntotal_cache 700000\ntotal_rss 302400\ntotal_shmem 40000"}, 240000},
		"a sandbox without statistics": {"/sys/fs/cgroup/memory.max", map[string]string{"memory.current": "302400"}, 200000},
		"nothing to read":              {"/sys/fs/cgroup/memory.max", nil, 0},
		"a resource limit":             {"RLIMIT_DATA", nil, 0},
	} {
		root := kernel("", "", c.files)
		root["proc/self/status"] = &fstest.MapFile{Data: fmt.Appendf(nil, "VmRSS:\t 900 kB\nRssAnon:\t %d kB\n", own>>10)}
		root["memory.current"] = &fstest.MapFile{Data: []byte("999999")} // a decoy outside /sys/fs/cgroup, which must be ignored
		if got := (MemoryBound{Source: c.source}).usedByOthers(root); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}
