// SPDX-License-Identifier: Apache-2.0

// Package meter has what the benchmark commands share: the description of the
// machine, a process's CPU time and memory, medians and Markdown tables.
package meter

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// Machine describes the hardware and the Go version.
func Machine() string {
	return fmt.Sprintf("%s, %d cores, %s/%s, %s", field("/proc/cpuinfo", "model name"), runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, runtime.Version())
}

// Header is the first line of a result: machine, date and load.
func Header() string {
	return fmt.Sprintf("machine: %s, %s; load average before %s", Machine(), time.Now().UTC().Format(time.DateOnly), Load())
}

// Load is the load average of the last minute, or "?" without /proc.
func Load() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "?"
	}
	load, _, _ := strings.Cut(string(b), " ")
	return load
}

var versionNumber = regexp.MustCompile(`\d+\.\d+[.\d]*`)

// Version is the first version number in a command's output, or "?".
func Version(name string, args ...string) string {
	out, err := exec.Command(name, args...).CombinedOutput()
	if n := versionNumber.Find(out); err == nil && n != nil {
		return string(n)
	}
	return "?"
}

// Resident is a process's resident set in bytes, or 0 without /proc.
func Resident(pid int) int64 {
	var kb int64
	fmt.Sscan(field(fmt.Sprintf("/proc/%d/status", pid), "VmRSS"), &kb)
	return kb << 10
}

// LiveHeap collects garbage and returns the bytes that remain allocated.
func LiveHeap() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its contents for one more cycle
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// field returns the value of a file's first "name: value" line, or "?".
func field(path, name string) string {
	b, _ := os.ReadFile(path)
	for line := range strings.Lines(string(b)) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return "?"
}

// Median is NaN if there are no values or one of them is NaN.
func Median[F ~float64](values []F) float64 {
	s := slices.Sorted(slices.Values(values)) // NaN sorts first
	if len(s) == 0 || math.IsNaN(float64(s[0])) {
		return math.NaN()
	}
	return float64(s[(len(s)-1)/2]+s[len(s)/2]) / 2
}

// Table formats rows as Markdown. The first row is the header.
func Table(rows [][]string) string {
	var b strings.Builder
	for i, row := range rows {
		b.WriteString("| " + strings.Join(row, " | ") + " |\n")
		if i == 0 {
			b.WriteString(strings.Repeat("|---", len(row)) + "|\n")
		}
	}
	return b.String()
}

// Fixed formats a figure with a number of decimals, and a missing one as a dash.
func Fixed(v float64, decimals int) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "–"
	}
	return fmt.Sprintf("%.*f", decimals, v)
}

// Ratio is the median of the ratios within each round, since the speed of a shared machine drifts.
func Ratio(a, b []float64) float64 {
	all := make([]float64, min(len(a), len(b)))
	for i := range all {
		all[i] = a[i] / b[i]
	}
	return Median(all)
}
