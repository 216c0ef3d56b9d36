// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A life holds the resource samples of one process. A sample is taken after each step, with the same
// clients connected.
type life struct {
	pid         int // 0 if a step may have replaced the process
	descriptors []int64
	goroutines  []int64
	overhead    []int64 // live heap bytes, excluding keys and values
}

// ends discards the samples. Steps call it if they may restart the process.
func (l *life) ends() { *l = life{} }

// The permanent growth allowed for connection pools and enlarged buffers, and the number of samples
// needed to detect a leak.
const (
	descriptorSlack = 3
	goroutineSlack  = 5
	overheadSlack   = 2 * mebibyte
	leastSamples    = 24
)

// rise returns the minimum of the last third of a series minus the maximum of its first third. A leak
// makes this positive, but garbage collection cycles do not.
func rise(series []int64) int64 {
	if len(series) < leastSamples {
		return 0
	}
	third := len(series) / 3
	return slices.Min(series[len(series)-third:]) - slices.Max(series[:third])
}

// checkGrowth checks the resource use of all hosts, and returns the figures for the log.
func (s *soak) checkGrowth() string {
	var figures []string
	for _, h := range s.hosts {
		process, files := s.checkProcess(h), s.checkFiles(h)
		figures = append(figures, fmt.Sprintf("%s %s, disk %d MiB", h.Name, process, files.bytes()/mebibyte))
	}
	return strings.Join(figures, "; ")
}

func (s *soak) checkProcess(h *host) (figures string) {
	pid, l := h.ServicePID(), &h.life
	if l.pid != 0 && l.pid != pid {
		s.T.Fatalf("the service on %s restarted unexpectedly", h.Name)
	}
	status, errStatus := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	descriptors, errDescriptors := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	metrics, errMetrics := h.get("/metrics")
	if err := errors.Join(errStatus, errDescriptors, errMetrics); err != nil {
		s.T.Fatalf("measuring %s: %v", h.Name, err)
	}
	resident := s.figure(status, "RssAnon:") << 10
	goroutines := s.figure(metrics, "go_goroutines")
	*l = life{pid, append(l.descriptors, int64(len(descriptors))), append(l.goroutines, goroutines), l.overhead}
	beside := "full"
	if !s.isFull() {
		overhead := s.liveHeap(h) - s.figure(metrics, "lateral_memory_data_bytes")
		l.overhead = append(l.overhead, overhead)
		beside = fmt.Sprintf("%.1f beside keys", float64(overhead)/mebibyte)
	}
	switch {
	case resident > h.memoryLimit():
		s.T.Errorf("the service on %s takes %d bytes, and its limit is %d", h.Name, resident, h.memoryLimit())
	case rise(l.descriptors) > descriptorSlack:
		s.T.Errorf("the descriptors of the service on %s rise: %v\n%s", h.Name, l.descriptors, h.Type("ls -l /proc/$(systemctl show --value -p MainPID lateral)/fd; ss -tn"))
	case rise(l.goroutines) > goroutineSlack:
		s.T.Errorf("the goroutines of the service on %s rise: %v", h.Name, l.goroutines)
	case rise(l.overhead) > overheadSlack:
		s.T.Errorf("the memory that the service on %s takes beside its keys rises: %v", h.Name, l.overhead)
	}
	return fmt.Sprintf("%d MiB (%s), %d fds, %d goroutines", resident/mebibyte, beside, len(descriptors), goroutines)
}

// liveHeap returns the service's heap size after a forced garbage collection, so that garbage cannot hide a leak.
// It fetches a heap profile, which takes several megabytes to produce, so do not call it on a host at its memory limit.
func (s *soak) liveHeap(h *host) int64 {
	profile, err := h.get("/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		s.T.Fatalf("measuring %s: %v", h.Name, err)
	}
	_, rest, _ := bytes.Cut(profile, []byte("\n# HeapAlloc "))
	return s.figure(rest, "=")
}

// get makes an HTTP request on the service's control socket and returns the body.
func (h *host) get(path string) ([]byte, error) {
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", h.HTTP.Socket) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}, Timeout: time.Minute}
	response, err := client.Get("http://localhost" + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", path, response.Status)
	}
	return io.ReadAll(response.Body)
}

// figure returns the number that follows a word at the beginning of a line.
func (s *soak) figure(text []byte, word string) int64 {
	for line := range strings.Lines(string(text)) {
		var first string
		var number float64
		if _, err := fmt.Sscan(line, &first, &number); err == nil && first == word {
			return int64(number)
		}
	}
	s.T.Fatalf("there is no %s in\n%s", word, text)
	return 0
}

// diskUse holds the total size of a host's data files, backups and other files, which have separate limits.
type diskUse struct {
	data, backups, earlier int64
	count                  int
}

func (u diskUse) bytes() int64 { return u.data + u.backups + u.earlier }

// The manual's disk limits for a host whose memory is full. One more backup, and the state before the
// latest restore, may exist in addition to the retained files.
const (
	roomForKeys = 36 * mebibyte
	maxData     = 3*roomForKeys + 64*mebibyte
	maxBackups  = (backupsKept + 1) * roomForKeys
	maxEarlier  = maxFlushed + roomForKeys
	maxFiles    = 200
)

// checkFiles checks the disk usage in every directory that the service can write to.
func (s *soak) checkFiles(h *host) (use diskUse) {
	var list []string
	seen := map[uint64]bool{} // count each inode once, because the files kept to undo a flush are hard links
	for _, root := range []string{"/var/lib/lateral", "/var/cache/lateral", "/run/lateral", "/tmp"} {
		filepath.WalkDir(h.File(root), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return nil // the service deletes files meanwhile
			}
			info, err := entry.Info()
			if err != nil || seen[info.Sys().(*syscall.Stat_t).Ino] {
				return nil
			}
			seen[info.Sys().(*syscall.Stat_t).Ino] = true
			use.add(path, info.Size())
			list = append(list, fmt.Sprint(strings.TrimPrefix(path, h.File("")), " ", info.Size()))
			return nil
		})
	}
	if use.data > maxData || use.backups > maxBackups || use.earlier > maxEarlier || use.count > maxFiles {
		s.T.Errorf("the files of %s exceed their limits: %+v\n%s", h.Name, use, strings.Join(list, "\n"))
	}
	return use
}

func (u *diskUse) add(path string, size int64) {
	u.count++
	switch {
	case strings.HasSuffix(filepath.Dir(path), dataDir):
		u.data += size
	case strings.HasPrefix(filepath.Base(path), "backup-"):
		u.backups += size
	default:
		u.earlier += size
	}
}
