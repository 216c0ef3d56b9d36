// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/engine/tieradmin"
	"lateral/internal/ops/doctor"
	"lateral/internal/storage/vfs"
)

// diskTier returns the check of the disk tiers. It tests their directories.
func diskTier(services []preflight.Service) doctor.Check {
	return doctor.Check{Name: "disk-tier", Run: func(context.Context) (out []doctor.Finding) {
		for _, v := range services {
			if found := startFindings(v.Disks); len(found) > 0 {
				out = append(out, found...)
				continue
			}
			for _, a := range v.Config.Auxiliaries {
				if a.Disk != nil {
					out = append(out, checkDisk(v.Name, a))
				}
			}
		}
		return out
	}}
}

// checkDisk tests that the directory of a disk auxiliary is writable and has enough free space.
func checkDisk(service string, a ccf.Auxiliary) doctor.Finding {
	d := a.Disk
	dir := nearestExistingDir(d.Path)
	what := fmt.Sprintf("DiskPath of %s in %s, %s", a.Name, service, d.Path)
	probe, err := os.CreateTemp(dir, ".lateral-doctor")
	if err == nil {
		probe.Close()
		err = os.Remove(probe.Name())
	}
	if err != nil {
		return doctor.Finding{Severity: doctor.Warning, Saw: what + ": " + err.Error(), Why: "the regions that use this directory stay in memory",
			Do: "make it a directory that the service may write: install -d -m 700 -o USER " + d.Path}
	}
	free, err := vfs.OS{}.Free(dir)
	if err == nil && free < 3*d.MaxBytes {
		f := doctor.Finding{Severity: doctor.Warning, Saw: fmt.Sprintf("%s: %s free", what, console.Bytes(free)),
			Why: fmt.Sprintf("a region may take %s there (three times MaxDiskBytes); on a full disk its file is discarded repeatedly", console.Bytes(3*d.MaxBytes)),
			Do:  "see what fills it: du -xah " + textfmt.ShellQuote(dir) + " | sort -h | tail\nor set MaxDiskBytes to at most a third of the free space"}
		// Suggest a MaxDiskBytes of a quarter of the free space. A region's file may grow to three
		// times that limit, which still leaves a quarter free.
		if fits := free / 4 >> 20; fits > 0 {
			if c := setBelow("jcs.auxiliary."+a.Name, a.Where, "attributes.MaxDiskBytes", fmt.Sprintf("%dM", fits)); c != "" {
				f.Run = []string{c}
				f.Do = "the command lowers the limit from the next start; better, free some space: du -xah " + textfmt.ShellQuote(dir) + " | sort -h | tail"
			}
		}
		return f
	}
	return doctor.Finding{Saw: what + ": can be written"}
}

// nearestExistingDir returns dir if it exists, and otherwise its closest existing ancestor.
func nearestExistingDir(dir string) string {
	for {
		if i, err := os.Stat(dir); err == nil && i.IsDir() || filepath.Dir(dir) == dir {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

// remoteTier returns the check of the remote tiers. It tests that each server is reachable, accepts
// the password and sends invalidations.
func remoteTier(services []ccf.Service) doctor.Check {
	return doctor.Check{Name: "remote-tier", Run: func(ctx context.Context) (out []doctor.Finding) {
		for _, v := range services {
			for _, a := range v.Config.Auxiliaries {
				if a.Remote != nil && len(a.Remote.Servers) > 0 {
					out = append(out, checkRemote(ctx, v.Name, a))
				}
			}
		}
		return out
	}}
}

// checkRemote connects to the servers of a remote tier in the same way as a service would.
func checkRemote(ctx context.Context, service string, a ccf.Auxiliary) doctor.Finding {
	c := a.Remote
	what := fmt.Sprintf("server of %s in %s, %s", a.Name, service, strings.Join(c.Servers, ","))
	masters, err := tieradmin.ProbeRemote(ctx, c)
	why := "its regions continue without it, and bypass their memory (WhenLinkDown)"
	if c.Backing {
		why = "writes fail, and so do reads of keys outside memory"
	}
	if err != nil {
		return doctor.Finding{Severity: doctor.Warning, Saw: what + ": " + err.Error(), Why: why, Do: remedyOf(err.Error(), a)}
	}
	if c.Backing {
		return doctor.Finding{Saw: what + ": its masters are " + strings.Join(masters, ", ")}
	}
	return doctor.Finding{Saw: what + ": it sends invalidations, " + strings.Join(masters, ", ")}
}

// remedyOf returns advice for the error text from a remote tier's server.
func remedyOf(answer string, a ccf.Auxiliary) string {
	c := a.Remote
	switch {
	case strings.Contains(answer, "NOAUTH"), strings.Contains(answer, "WRONGPASS"):
		return "set UserName and PasswordFile to match the server's ACL: redis-cli ACL LIST"
	case strings.Contains(answer, "NOPERM"):
		return "grant the permissions listed in docs/jcs/disk.md: redis-cli ACL SETUSER " + c.UserName + " …"
	case strings.Contains(answer, "tls:"), strings.Contains(answer, "x509:"), strings.Contains(answer, "first record does not look like"):
		return "compare UseTLS, CAFile and CertFile with the server's tls-port and tls-ca-cert-file"
	case strings.Contains(answer, "unknown command"), strings.Contains(answer, "ClientOption.DisableCache"):
		return "use a server with RESP3 and CLIENT TRACKING: Valkey, or Redis 6 and later"
	}
	text := "start it, or correct FailoverServers"
	if line := setBelow("jcs.auxiliary."+a.Name, a.Where, "attributes.FailoverServers", "SERVER:6379"); line != "" {
		text += ", with its address, and its port, in place of SERVER:6379:\n    " + line
	}
	return text
}
