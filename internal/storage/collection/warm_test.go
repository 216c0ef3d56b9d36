// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// BenchmarkWarm overwrites random members of a large hash, with and without calling Warm for each
// batch of sixteen.
func BenchmarkWarm(b *testing.B) {
	const members, batch = 1 << 17, 16
	names := make([]string, members)
	for i := range names {
		names[i] = fmt.Sprintf("element:%012d", i)
	}
	value := strings.Repeat("v", 100)
	for _, warm := range []bool{false, true} {
		b.Run(fmt.Sprint(warm), func(b *testing.B) {
			c := Empty(Hash).Fork()
			var edit Edit
			time := 0
			set := func(name string) {
				time++
				editInPlace(c, &edit, time, func(e *Edit) { e.Set(name, value) })
			}
			for _, name := range names {
				set(name)
			}
			rand.Shuffle(members, func(i, j int) { names[i], names[j] = names[j], names[i] })

			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if warm && i%batch == 0 {
					c.Warm(names[i%members:][:batch])
				}

				set(names[i%members])
			}
		})
	}
}
