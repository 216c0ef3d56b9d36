// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"lateral/internal/ops/sysinfo"
)

// enoughFiles is the number of file descriptors needed for a mesh of 300 links plus clients.
const enoughFiles = 1024

const whyFiles = "every link and client needs a file descriptor; below %d, a large cluster or a busy service runs out"

// checkFileLimits checks the open-file limit of each running service. If none is running, it checks
// the limit that a service started from here would inherit. Only the hard limit matters, because
// the Go runtime raises the soft limit to it.
func (s *hostChecker) checkFileLimits(context.Context) []Finding {
	if len(s.OwnPIDs) > 0 && s.fileLimitOf != nil {
		var all []Finding
		for _, pid := range s.OwnPIDs {
			all = append(all, s.checkProcessFileLimit(pid)...)
		}
		return all
	}
	_, hard, err := s.machine.fileLimit()
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case err != nil:
		return []Finding{{Severity: Warning, Saw: err.Error(), Why: "so it is not known how many links are possible", Do: "check with: ulimit -Hn"}}
	case hard < enoughFiles:
		return []Finding{{Severity: Warning, Saw: fmt.Sprintf("a process may open no more than %d files", hard),
			Why: fmt.Sprintf(whyFiles, enoughFiles), Run: []string{"ulimit -Hn 65536"},
			Do: "the command affects only processes of its shell; to make it permanent, in the systemd unit of the service:\n    [Service]\n    LimitNOFILE=65536"}}
	}
	return []Finding{{Saw: fmt.Sprintf("a process may open %d files", hard)}}
}

func (s *hostChecker) checkProcessFileLimit(pid int) []Finding {
	hard, err := s.fileLimitOf(pid)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil
	case errors.Is(err, fs.ErrPermission):
		return []Finding{{Saw: fmt.Sprintf("the file limit of process %d is not readable: run lateral doctor as root", pid)}}
	case err != nil:
		return nil // the process has probably just exited
	case hard < enoughFiles:
		return []Finding{{Severity: Warning, Saw: fmt.Sprintf("the service of process %d may open no more than %d files", pid, hard),
			Why: fmt.Sprintf(whyFiles, enoughFiles), Run: []string{fmt.Sprintf("prlimit --pid %d --nofile=65536:65536", pid)},
			Do: "to make it permanent, in the systemd unit of the service:\n    [Service]\n    LimitNOFILE=65536"}}
	}
	return []Finding{{Saw: fmt.Sprintf("the service of process %d may open %d files, enough for %d clients", pid, hard, sysinfo.ClientsFor(hard))}}
}

// A WritableDir is a directory that services write to.
type WritableDir struct {
	Path string
	For  string // its purpose: "sockets of services"
	Need uint64 // required free space in bytes
}

// enoughInodes is the number of files that a service creates in a WritableDir, plus a margin.
const enoughInodes = 16

// checkDiskSpace checks that each directory that services write to is on a writable file system
// with enough free bytes and inodes.
func (s *hostChecker) checkDiskSpace(context.Context) []Finding {
	var all []Finding
	for _, p := range s.WritableDirs {
		d, err := s.disk(p.Path)
		if errors.Is(err, errNoDisk) {
			return nil
		}
		f := Finding{About: []string{p.Path}}
		what := fmt.Sprintf("%s (%s) on %s", p.Path, p.For, d.mount)
		switch {
		case err != nil:
			f.Severity, f.Saw = Warning, err.Error()
			f.Why, f.Do = "so it is not known whether there is free space for "+p.For, "check with: df -h "+p.Path
		case d.readOnly:
			f.Severity, f.Saw = Failure, what+" is read-only"
			f.Why, f.Do = "nothing can be written there", "find out why it is mounted read-only (dmesg shows disk errors), or choose another directory"
			f.Run = []string{"mount -o remount,rw " + d.mount}
		case d.free < p.Need, d.countsInodes && d.freeInodes < enoughInodes:
			f.Severity = Failure
			f.Saw = fmt.Sprintf("%s has %s free", what, bytesText(d.free))
			if d.free >= p.Need {
				f.Saw = fmt.Sprintf("%s has space for %d more files", what, d.freeInodes)
			}
			f.Why = "services cannot start without free space, and files there may be truncated"
			f.Do = "see what fills it: du -xah " + d.mount + " | sort -h | tail"
			// A tmpfs can be enlarged by remounting it, so there is a command to offer.
			if d.inMemory {
				f.Run = []string{fmt.Sprintf("mount -o remount,size=%dM %s", (d.size+p.Need)>>20+16, d.mount)}
				if d.free >= p.Need {
					f.Run = []string{"mount -o remount,nr_inodes=65536 " + d.mount}
				}
			}
		default:
			f.Saw = fmt.Sprintf("%s has %s free", what, bytesText(d.free))
		}
		all = append(all, f)
	}
	return all
}

// bytesText formats a size, rounded down, in the smallest binary unit that keeps the number below 10240.
func bytesText(n uint64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	u := 0
	for n >= 10<<10 && u < len(units)-1 {
		n >>= 10
		u++
	}
	return fmt.Sprintf("%d %s", n, units[u])
}
