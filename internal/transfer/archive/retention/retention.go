// SPDX-License-Identifier: Apache-2.0

// Package retention reads the settings that say which earlier states of the databases a host keeps, and has the
// bound on their disk space.
package retention

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/storage/eviction"
)

// The names of the settings, and the default of the second. That of the first is Off.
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

// Flushed is a value of keep-flushed, such as 6h or 1d,max=2gb. The zero value is off.
type Flushed struct {
	For time.Duration
	Max int64 // bytes
}

const (
	defaultKeep = 7
	maxKeep     = 1000 // each listing reads the details of all
	day         = 24 * time.Hour
	maxPeriod   = 366 * day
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
		b.Keep, _ = strconv.Atoi(count) // out of range after an error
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
		f.Max, _ = eviction.ParseSize(size) // 0 after an error
	}
	if f.For == 0 || f.Max == 0 {
		return Flushed{}, errFlushed
	}
	return f, nil
}

// isOff does not take the empty text, which a script's unset variable gives: off deletes data.
func isOff(text string) bool { return slices.Contains([]string{Off, "no", "0"}, strings.ToLower(text)) }

// parseDuration returns 0 unless the text is a duration within the range.
func parseDuration(text string) time.Duration {
	d, _ := time.ParseDuration(text)
	if number, inDays := strings.CutSuffix(text, "d"); inDays {
		days, _ := strconv.ParseUint(number, 10, 16)
		d = time.Duration(days) * day
	}
	if d < time.Second || d > maxPeriod {
		return 0
	}
	return d
}

// Reserve returns the disk space that stays free for a host with so many bytes of data: its log grows to that
// size, and then a snapshot is written beside it.
func Reserve(data int64) int64 { return 2*data + 128<<20 }

// LeastReserve is enough for the next snapshot, and for the log until a file that takes the rest is deleted.
func LeastReserve(data int64) int64 { return data + 32<<20 }

// Room returns how much earlier states may take of the space that would be free without them.
func Room(free, data int64) int64 { return max(min(free/2, free-Reserve(data)), 0) }
