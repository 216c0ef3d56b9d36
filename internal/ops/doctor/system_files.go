// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"

	"lateral/internal/ops/sysinfo"
)

// maxSmallFile limits how many bytes are read from a system file. The files of interest hold one
// number or a few lines.
const maxSmallFile = 4 << 10

// readSmallFile returns up to maxSmallFile bytes of a file, without trailing newlines, and reports
// whether the file could be read.
func readSmallFile(path string) (string, bool) {
	f, err := os.Open(path)
	if err != nil {
		return "", false
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSmallFile))
	return strings.TrimRight(string(b), "\n"), err == nil
}

// readSystemFile returns the contents of a small system file, or "" if it cannot be read.
func (s *hostChecker) readSystemFile(path string) string {
	if s.readFile == nil {
		return ""
	}
	text, _ := s.readFile(path)
	return text
}

// isReadable reports whether a system file exists and can be read.
func (s *hostChecker) isReadable(path string) bool {
	if s.readFile == nil {
		return false
	}
	_, ok := s.readFile(path)
	return ok
}

// linkTargetName returns the last path element of a symbolic link's target, or "" if the link
// cannot be read.
func (s *hostChecker) linkTargetName(path string) string {
	if s.readFile == nil {
		return ""
	}
	to, err := os.Readlink(path)
	if err != nil {
		return ""
	}
	return filepath.Base(to)
}

// interfaceSysctl returns the name and value of a per-interface kernel setting, such as
// net.ipv4.conf.eth0.rp_filter. If dev contains a dot, the name is separated by slashes instead, as
// sysctl requires.
func (s *hostChecker) interfaceSysctl(family, dev, key string) (name, value string) {
	path := "net/" + family + "/conf/" + dev + "/" + key
	name = path
	if !strings.Contains(dev, ".") {
		name = strings.ReplaceAll(path, "/", ".")
	}
	return name, s.readSystemFile("/proc/sys/" + path)
}

// diskInfo describes the file system that holds a path.
type diskInfo struct {
	free, size   uint64 // bytes
	freeInodes   uint64 // meaningful only if countsInodes is true
	countsInodes bool
	readOnly     bool
	inMemory     bool   // the file system is a tmpfs
	mount        string // where it is mounted
}

var errNoDisk = errors.New("it is not known on this system how full a disk is")

// dialTCP connects to addr and closes the connection. It returns the largest packet size in bytes
// that the connection would use, or 0 if that is unknown.
func dialTCP(ctx context.Context, addr string) (packet int, err error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	packet, _ = sysinfo.MaxPacketSize(c.(*net.TCPConn))
	return packet, nil
}
