// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
)

type trace struct {
	name string
	keys []string
}

func chooseTraces() ([]trace, error) {
	if *file == "" {
		return synthetic(*capacity, *requests), nil
	}
	text, err := os.ReadFile(*file)
	if err != nil {
		return nil, err
	}
	keys := strings.Fields(string(text))
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s has no keys", *file)
	}
	return []trace{{filepath.Base(*file), keys}}, nil
}

// synthetic makes three traces: uniform reads of keys that all fit; a Zipf
// distribution over 100 times the capacity; and the same with a fifth of the
// requests spent on scans of keys that never recur, each as long as the cache.
func synthetic(capacity, requests int) []trace {
	random := rand.New(rand.NewPCG(1, 2))
	universe := 100 * capacity
	zipf := rand.NewZipf(random, 1.01, 1, uint64(universe-1))
	build := func(name string, id func(i int) int) trace {
		// One string holds all keys, so the trace adds few objects for the collector to mark.
		var b strings.Builder
		for i := range requests {
			fmt.Fprintf(&b, "user:%09d ", id(i))
		}
		return trace{name, strings.Fields(b.String())}
	}
	return []trace{
		build("all hits", func(int) int { return random.IntN(capacity/2 + 1) }),
		build("Zipf", func(int) int { return int(zipf.Uint64()) }),
		build("Zipf with scans", func(i int) int {
			if i/capacity%5 == 4 {
				return universe + i
			}
			return int(zipf.Uint64())
		}),
	}
}
