// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"lateral/internal/storage/vfs"
)

// This file observes how the hosts' files affect a phase of the large data set.

// alarmMessages are the log messages of a disk alarm and of a failover. A healthy disk must cause
// neither.
var alarmMessages = []string{"the data is not safe on disk", "primary of the databases"}

// An alarm is one of alarmMessages in the log of one host.
type alarm struct{ host, message string }

// countAlarms returns how often each alarm has been logged so far.
func (s *system) countAlarms() map[alarm]int {
	counts := map[alarm]int{}
	for _, h := range s.hosts {
		log, _ := os.ReadFile(h.process.Log)
		for _, message := range alarmMessages {
			counts[alarm{h.name, message}] = strings.Count(string(log), message)
		}
	}
	return counts
}

// checkAlarmsSince returns an error for each alarm that has been logged since countAlarms returned
// earlier.
func (s *system) checkAlarmsSince(earlier map[alarm]int) (err error) {
	for a, count := range s.countAlarms() {
		if count > earlier[a] {
			err = errors.Join(err, fmt.Errorf("false alarm: %s has logged %q", a.host, a.message))
		}
	}
	return err
}

// holdsRemovedFiles reports whether any host still has a large file open that has no name left.
func (s *system) holdsRemovedFiles() bool {
	for _, h := range s.hosts {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", h.process.PID))
		for _, path := range descriptors {
			var stat syscall.Stat_t
			if syscall.Stat(path, &stat) == nil && stat.Nlink == 0 && stat.Size > vfs.LargeFileSize {
				return true
			}
		}
	}
	return false
}
