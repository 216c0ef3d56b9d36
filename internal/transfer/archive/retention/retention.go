// SPDX-License-Identifier: Apache-2.0

// Package retention parses the settings that control which backups and flushed data a host keeps,
// and computes how much disk space these may use.
package retention

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/storage/eviction"
)

// The names of the settings, and their defaults. Backups are Off by default.
const (
	BackupsName    = "backup-every"
	FlushedName    = "keep-flushed"
	DefaultFlushed = "6h"
	Off            = "off"
)

// Backups is a value of backup-every, such as 6h or 1d,keep=30. The zero value is off.
type Backups struct {
	Every time.Duration
	Keep  int
}

// Period returns how far back the backups reach. It is capped at a century, to prevent an overflow.
func (b Backups) Period() time.Duration {
	if b.Every == 0 {
		return 0
	}
	return b.Every * min(time.Duration(b.Keep), 100*maxPeriod/b.Every)
}

// KeepUntil returns when a backup from the given time is due to be replaced, if no backup is missed.
func (b Backups) KeepUntil(made time.Time) time.Time { return made.Truncate(b.Every).Add(b.Period()) }

// Flushed is a value of keep-flushed, such as 6h or 1d,max=2gb. The zero value is off.
type Flushed struct {
	For time.Duration
	Max int64 // bytes
}

const (
	defaultKeep = 7
	maxKeep     = 1000 // limited because every listing reads the metadata of all backups
	day         = 24 * time.Hour
	// maxPeriod is the longest time that either setting accepts: a full year, even a leap year.
	maxPeriod = 366 * day
)

var (
	errBackups = errors.New("argument must be off, or a time from 1s to 366d with up to 1000 backups to keep, such as 6h or 1d,keep=30")
	errFlushed = errors.New("argument must be off, or a time from 1s to 366d with an optional size, such as 6h or 1d,max=2gb")
)

// ParseBackups reads a value of backup-every.
func ParseBackups(text string) (Backups, error) {
	if isOff(text) {
		return Backups{}, nil
	}
	period, count, counted := strings.Cut(strings.ToLower(text), ",keep=")
	b := Backups{Every: parseDuration(period), Keep: defaultKeep}
	if counted {
		b.Keep, _ = strconv.Atoi(count) // after an error, Keep is out of range and rejected below
	}
	if b.Every == 0 || b.Keep < 1 || b.Keep > maxKeep {
		return Backups{}, errBackups
	}
	return b, nil
}

// ParseFlushed reads a value of keep-flushed.
func ParseFlushed(text string) (Flushed, error) {
	if isOff(text) {
		return Flushed{}, nil
	}
	period, size, sized := strings.Cut(strings.ToLower(text), ",max=")
	f := Flushed{For: parseDuration(period), Max: math.MaxInt64}
	if sized {
		f.Max, _ = eviction.ParseSize(size) // after an error, Max is 0 and rejected below
	}
	if f.For == 0 || f.Max == 0 {
		return Flushed{}, errFlushed
	}
	return f, nil
}

// isOff reports whether text turns a setting off. The empty string does not, because it may come
// from an unset shell variable, and turning a setting off can delete data.
func isOff(text string) bool { return slices.Contains([]string{Off, "no", "0"}, strings.ToLower(text)) }

// parseDuration parses a Go duration, or a number of days such as "7d". It returns 0 if the text is
// invalid, or not between one second and maxPeriod.
func parseDuration(text string) time.Duration {
	d, err := textfmt.ParseDuration(text)
	if err != nil || d < time.Second || d > maxPeriod {
		return 0
	}
	return d
}

// Reserve returns the disk space to keep free on a host whose data takes dataBytes. The log can
// grow to the size of the data, and a new snapshot is then written in addition.
func Reserve(dataBytes int64) int64 { return 2*dataBytes + 128<<20 }

// MinReserve returns the minimum disk space to keep free. It is enough for the next snapshot, and
// for the log to grow until the file that uses the remaining space is deleted.
func MinReserve(data int64) int64 { return data + 32<<20 }

// AllowedSpace returns how much disk space restore points may use. free is the space that would be free
// without them.
func AllowedSpace(free, data int64) int64 { return max(min(free/2, free-Reserve(data)), 0) }
