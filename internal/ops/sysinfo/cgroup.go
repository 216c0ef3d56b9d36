// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// This file reads control groups, as described in the kernel's admin-guide/cgroup-v2 and
// admin-guide/cgroup-v1. The limits of a group's ancestors apply too, and a host may mount both
// versions at once.

// A cgroup is the directory of a control group that this process is in.
type cgroup struct {
	dir string // the directory's path, without the leading slash
	// true for the process's own group; false for an ancestor, which may contain other processes
	own bool
}

// cgroups returns this process's control groups for a controller, each followed by its visible
// ancestors. Version 2 groups are always included, since they may have any controller.
func cgroups(root fs.FS, controller string) (groups []cgroup) {
	mounts := cgroupMounts(readText(root, "proc/self/mountinfo"))
	for line := range strings.Lines(readText(root, "proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(fields) < 3 {
			continue
		}
		unified := fields[1] == ""
		if !unified && !slices.Contains(strings.Split(fields[1], ","), controller) {
			continue
		}
		for _, m := range mounts {
			if m.unified == unified && (unified || slices.Contains(m.options, controller)) {
				groups = append(groups, m.ancestry(root, fields[2])...)
			}
		}
	}
	return groups
}

// A cgroupMount is a mounted cgroup file system. The control group whose path is in the field
// group, and its descendants, are visible in the directory dir.
type cgroupMount struct {
	group, dir string
	unified    bool     // the mount is of cgroup v2
	options    []string // the mount options, which in cgroup v1 include the controllers
}

// usualMounts are assumed if mountinfo lists no cgroup mounts, as in some sandboxes.
var usualMounts = []cgroupMount{
	{group: "/", dir: "/sys/fs/cgroup", unified: true},
	{group: "/", dir: "/sys/fs/cgroup/memory", options: []string{"memory"}},
	{group: "/", dir: "/sys/fs/cgroup/cpu", options: []string{"cpu"}},
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// cgroupMounts returns the cgroup mounts in the text of /proc/self/mountinfo. procfs.GetMounts would reject
// the whole file because of one unrelated mount with a blank in its options, and the process would then
// miss its container's memory limit.
func cgroupMounts(mountinfo string) (mounts []cgroupMount) {
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " - ")
		place, kind := strings.Split(before, " "), strings.Split(after, " ")
		if len(place) < 5 || len(kind) < 3 {
			continue
		}
		if kind[0] == "cgroup" || kind[0] == "cgroup2" {
			mounts = append(mounts, cgroupMount{
				group:   mountEscapes.Replace(place[3]),
				dir:     mountEscapes.Replace(place[4]),
				unified: kind[0] == "cgroup2",
				options: strings.Split(kind[2], ","),
			})
		}
	}
	if len(mounts) == 0 {
		return usualMounts
	}
	return mounts
}

// ancestry returns group and its ancestors, innermost first, as far as they are visible in the
// mount.
func (m cgroupMount) ancestry(root fs.FS, group string) (groups []cgroup) {
	below, inside := strings.CutPrefix(group+"/", strings.TrimSuffix(m.group, "/")+"/")
	if !inside || slices.Contains(strings.Split(below, "/"), "..") { // ".." leads out of the cgroup namespace
		return nil
	}
	for below = path.Clean("/" + below); ; below = path.Dir(below) {
		dir := strings.TrimPrefix(path.Join(m.dir, below), "/")
		// Skip directories that do not exist. A container may report the group's full path on the
		// host, although only the last directory of that path is mounted in the container.
		if _, err := fs.Stat(root, dir); err == nil {
			groups = append(groups, cgroup{dir: dir, own: len(groups) == 0})
		}
		if below == "/" {
			return groups
		}
	}
}

// memoryLimits returns the memory limits of this process's control groups.
func memoryLimits(root fs.FS) (bounds []MemoryBound) {
	for _, g := range cgroups(root, "memory") {
		add := func(file string, n int64, shared bool) {
			const unlimited = 1 << 62 // version 1 reports "no limit" as the largest multiple of the page size
			if n > 0 && n < unlimited {
				bounds = append(bounds, MemoryBound{Source: "/" + path.Join(g.dir, file), Bytes: n, Shared: shared})
			}
		}
		// Above memory.high a process is not killed, but throttled until it hardly runs.
		for _, file := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			add(file, parsePositive(readText(root, path.Join(g.dir, file))), !g.own)
		}
		// In cgroup v1, memory.stat also reports the limit of ancestor groups that a container
		// cannot see.
		if g.own {
			add("memory.stat", parsePositive(valueOf(readText(root, path.Join(g.dir, "memory.stat")), "hierarchical_memory_limit")), true)
		}
	}
	return bounds
}

// cpuQuota returns the smallest CPU quota of this process's control groups, as a number of CPUs. 0
// means no limit.
func cpuQuota(root fs.FS) (least float64) {
	for _, g := range cgroups(root, "cpu") {
		quota, period, unified := strings.Cut(readText(root, path.Join(g.dir, "cpu.max")), " ")
		if !unified {
			quota = readText(root, path.Join(g.dir, "cpu.cfs_quota_us"))
			period = readText(root, path.Join(g.dir, "cpu.cfs_period_us"))
		}
		if parsePositive(quota) == 0 || parsePositive(period) == 0 {
			continue
		}
		if cpus := float64(parsePositive(quota)) / float64(parsePositive(period)); least == 0 || cpus < least {
			least = cpus
		}
	}
	return least
}

// readText returns the contents of a file, or "" if the file cannot be read.
func readText(root fs.FS, name string) string {
	b, _ := fs.ReadFile(root, name)
	return string(b)
}

// parsePositive parses a positive integer. It returns 0 for anything else, such as "max" and "-1".
func parsePositive(text string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return 0
	}
	return max(n, 0)
}

// valueOf returns the second word of the first line whose first word is name, or "" if there is no
// such line.
func valueOf(text, name string) string {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == name {
			return words[1]
		}
	}
	return ""
}
