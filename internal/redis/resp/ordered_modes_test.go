// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
)

// A rolling change from Mode=ordered to Mode=replicate and back loses no write or deletion made between the
// restarts. While the modes differ, only the hosts with Mode=replicate serve the region.
func TestOrderedModeChangesInTurn(t *testing.T) {
	for _, persist := range []bool{false, true} {
		for _, turns := range [][]int{{1, 2}, {2, 1}, {1, 2, 3}} {
			t.Run(fmt.Sprint(persist, turns), func(t *testing.T) { changeModeInTurn(t, persist, turns) })
		}
	}
}

func changeModeInTurn(t *testing.T, persist bool, turns []int) {
	file := func(mode string) func(int) string {
		return cluster.Same(fmt.Sprintf("jcs.region.R.cacheattributes.Mode=%s\njcs.region.R.cacheattributes.Persist=%v\n", mode, persist))
	}
	cluster.Run(t, cluster.Options{Hosts: len(turns), File: file("ordered"), Map: cluster.Same("0=R")}, func(c *cluster.Cluster) {
		writes := 0
		for _, mode := range []string{"replicate", "ordered"} {
			c.File = file(mode)
			for turn, host := range turns {
				c.Restart(host)
				serving := turns[:turn+1]
				if mode == "ordered" && turn+1 < len(turns) {
					serving = turns[turn+1:]
				}
				for _, host := range turns {
					if !slices.Contains(serving, host) {
						expectPrefix(t, c.Client(host).Words("SET refused 1"), "-LOADING")
					}
				}
				for _, writer := range serving {
					writes++
					c.Client(writer).Run(fmt.Sprintf("MSET kept%d 1 last%d 1", writes, writes), fmt.Sprint("DEL last", writes-1))
					time.Sleep(time.Second)
					for _, reader := range serving {
						c.Client(reader).Expect(fmt.Sprint("#", writes+1), "DBSIZE")
					}
				}
			}
		}
		c.AwaitPrimary()
	})
}
