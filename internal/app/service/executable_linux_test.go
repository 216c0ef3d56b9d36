// SPDX-License-Identifier: Apache-2.0

package service

import (
	"slices"
	"testing"
)

func FuzzCleanMappings(f *testing.F) {
	const clean = "Anonymous: 0 kB\nSwap: 0 kB\n"
	const smaps = "1000-2000 r-xp 0 fe:00 9 /lateral\n" + clean +
		"2000-3000 r--p 0 fe:00 9 /lateral\nAnonymous: 4 kB\nSwap: 0 kB\n" +
		"3000-4000 r--p 0 fe:00 9 /lateral\nAnonymous: 0 kB\nSwap: 4 kB\n" +
		"4000-5000 rw-p 0 fe:00 9 /lateral\n" + clean +
		"5000-6000 r-xp 0 00:00 0 [vdso]\n" + clean
	if got := cleanMappings(smaps); !slices.Equal(got, []mapping{{0x1000, 0x2000}}) {
		f.Errorf("the clean mappings are %x, want only 1000-2000", got)
	}
	f.Add(smaps)
	f.Fuzz(func(_ *testing.T, smaps string) { cleanMappings(smaps) })
}
