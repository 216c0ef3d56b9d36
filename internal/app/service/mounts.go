// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/textfmt"
)

// checkMounted refuses a state directory without data whose volume is listed in /etc/fstab, but is not mounted.
// A single host would start empty there, and the volume would later hide its writes.
func (o *Options) checkMounted(dir string) error {
	if o.hasDataIn(dir) {
		return nil
	}
	listed, _ := os.ReadFile("/etc/fstab")
	mounted, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return nil // only Linux has this file
	}
	if volume := missingVolume(dir, string(listed), string(mounted)); volume != "" {
		return &console.Problem{Saw: fmt.Sprintf("the state directory %s is on the volume %s, which /etc/fstab lists but which is not mounted", dir, volume),
			Why: "the service would start without its keys and its password",
			Do:  "run mount " + textfmt.ShellQuote(volume) + ". If that volume no longer exists, remove its line from /etc/fstab"}
	}
	return nil
}

// missingVolume returns the mount point that should hold dir if nothing is mounted there, and otherwise "". Both
// tables have the format of fstab(5).
func missingVolume(dir, listed, mounted string) string {
	dir = resolveLinks(dir)
	if wanted := innermostMountPoint(dir, listed); len(wanted) > len(innermostMountPoint(dir, mounted)) {
		return wanted
	}
	return ""
}

// mountEscapes decodes the characters that a table of mounts cannot contain literally.
var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\134`, `\`)

// innermostMountPoint returns the longest mount point of a table that contains dir, or "/".
func innermostMountPoint(dir, table string) string {
	innermost := "/"
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		point := filepath.Clean(mountEscapes.Replace(fields[1]))
		if strings.HasPrefix(dir+"/", point+"/") && len(point) > len(innermost) {
			innermost = point
		}
	}
	return innermost
}

// resolveLinks resolves the symbolic links in the part of an absolute path that exists.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolveLinks(parent), filepath.Base(path))
	}
	return path
}
