// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Startup touches nearly all of the executable, while serving needs about a quarter. The kernel
// could reclaim the other pages, but they count as resident, so a node with a small limit releases
// them. Pages that are still needed are faulted back in from the page cache. If any call in this
// file fails, the only cost is memory.

// stripeBytes is the most that one page fault makes resident. With twice as much, a full host uses
// 15 MiB of the executable instead of 11, which a limit of 64 MiB has no room for.
const stripeBytes = 8 << 10

func residentBytes() (all, ofFiles int64) {
	statm, _ := os.ReadFile("/proc/self/statm")
	var mapped int64
	fmt.Sscan(string(statm), &mapped, &all, &ofFiles)
	page := int64(os.Getpagesize())
	return all * page, ofFiles * page
}

// trimProgram releases the resident pages of mapped files, if they exceed programBytes.
func trimProgram() {
	_, ofFiles := residentBytes()
	if ofFiles <= programBytes {
		return
	}
	for _, m := range programMappings() {
		m.advise(unix.MADV_DONTNEED)
	}
}

// programMappings returns the memory mappings that trimProgram releases.
//
// A page fault normally maps in 64 KiB to 2 MiB around its page, which would soon undo the release,
// but it never reaches beyond its own mapping. On first use, the function therefore has the kernel
// split the mappings into small stripes, by giving every second stripe different madvise advice.
var programMappings = sync.OnceValue(func() []mapping {
	smaps, _ := os.ReadFile("/proc/self/smaps")
	all := cleanMappings(string(smaps))
	stripe := uintptr(max(stripeBytes, os.Getpagesize()))
	for _, m := range all {
		for from := m.from; from+stripe <= m.to; from += 2 * stripe {
			mapping{from, from + stripe}.advise(unix.MADV_RANDOM)
		}
	}
	return all
})

type mapping struct{ from, to uintptr }

func (m mapping) advise(advice uintptr) { unix.Syscall(unix.SYS_MADVISE, m.from, m.to-m.from, advice) }

// cleanMappings returns the private, read-only mappings of files in which neither the loader nor a debugger has changed a page.
func cleanMappings(smaps string) (clean []mapping) {
	var m mapping
	readOnly := false
	for line := range strings.Lines(smaps) {
		switch words := strings.Fields(line); {
		case len(words) < 2:
		case !strings.HasSuffix(words[0], ":"):
			_, err := fmt.Sscanf(words[0], "%x-%x", &m.from, &m.to)
			ofFile := len(words) > 5 && strings.HasPrefix(words[5], "/")
			readOnly = err == nil && ofFile && (words[1] == "r-xp" || words[1] == "r--p")
		case words[0] == "Anonymous:":
			readOnly = readOnly && words[1] == "0"
		case words[0] == "Swap:" && words[1] == "0" && readOnly:
			clean = append(clean, m)
		}
	}
	return clean
}

// disableHugePages turns off transparent huge pages for this process, as Redis does. With
// transparent_hugepage set to "always", the kernel would make pages resident again that the Go
// runtime has returned. The runtime would not notice, and the process could grow by half.
func disableHugePages() { unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0) }
