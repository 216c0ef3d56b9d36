// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strings"
	"testing"
)

// SCAN terminates even if it starts from an arbitrary cursor, such as a cursor of another database.
func TestCursorOfAnotherDatabase(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.Expect("OK", "SET", "k", "v")
	for _, cursor := range []string{"5", "255", "99999999999", "9007199254740991", "18446744073709551615"} {
		for calls := 0; cursor != "0"; calls++ {
			if calls == 1000 {
				t.Fatalf("SCAN has not finished after 1000 calls; cursor = %s", cursor)
			}
			cursor = strings.Trim(strings.Fields(c.Do("SCAN", cursor))[0], "[]")
		}
	}
}

// RANDOMKEY returns each key of a small database about equally often.
func TestRandomKey(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	const keys, each = 10, 200
	for i := range keys {
		c.Expect("OK", "SET", fmt.Sprint("k", i), "v")
	}
	drawn := map[string]int{}
	for range keys * each {
		drawn[c.Do("RANDOMKEY")]++
	}
	for i := range keys { // the tolerance of 100 is more than seven standard deviations
		if n := drawn[fmt.Sprint("k", i)]; n < each/2 || n > each*3/2 {
			t.Errorf("RANDOMKEY returned k%d in %d of %d calls, want 100 to 300", i, n, keys*each)
		}
	}
}
