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

// maxSmallFile bounds what is read of a file of the system: one number, or a
// few lines.
const maxSmallFile = 4 << 10

// readSmallFile returns what a small file of the system says.
func readSmallFile(path string) (string, bool) {
	f, err := os.Open(path)
	if err != nil {
		return "", false
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSmallFile))
	return strings.TrimRight(string(b), "\n"), err == nil
}

// readSystemFile returns what a file of the system says; "" if nothing is known.
func (s *hostChecker) readSystemFile(path string) string {
	if s.readFile == nil {
		return ""
	}
	text, _ := s.readFile(path)
	return text
}

// isReadable reports whether a file of the system is there and can be read.
func (s *hostChecker) isReadable(path string) bool {
	if s.readFile == nil {
		return false
	}
	_, ok := s.readFile(path)
	return ok
}

// linkTargetName returns the last word of where a symbolic link of the system points.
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

// interfaceSysctl returns a setting of an interface, such as
// net.ipv4.conf.eth0.rp_filter, in the words of sysctl: a name with dots in it
// is written with slashes throughout.
func (s *hostChecker) interfaceSysctl(family, dev, key string) (name, value string) {
	path := "net/" + family + "/conf/" + dev + "/" + key
	name = path
	if !strings.Contains(dev, ".") {
		name = strings.ReplaceAll(path, "/", ".")
	}
	return name, s.readSystemFile("/proc/sys/" + path)
}

// A diskInfo is the file system that a path is on.
type diskInfo struct {
	free, size   uint64 // bytes
	freeInodes   uint64 // that can still be made
	countsInodes bool
	readOnly     bool
	inMemory     bool   // tmpfs
	mount        string // where it is mounted
}

var errNoDisk = errors.New("it is not known on this system how full a disk is")

// dialTCP connects and hangs up; it returns how many bytes a packet towards
// that address may have, 0 if that is not known.
func dialTCP(ctx context.Context, addr string) (packet int, err error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	packet, _ = sysinfo.PacketOf(c.(*net.TCPConn))
	return packet, nil
}
