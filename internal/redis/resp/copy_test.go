// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"testing"

	"lateral/internal/testutil/cluster"
)

// The copies of a long string share its memory, yet each key changes alone: on both hosts, and when the log is replayed.
func TestCopiesOfALongStringAreIndependent(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(c.Replicas()[0]).Run("SETRANGE a 100000 x", "APPEND a y", "COPY a b", "APPEND a 1", "RENAME b c", "EXPIRE c 9999", "COPY c d", "APPEND c 2",
			"SET e short", "MULTI", "RENAME d e", "COPY e f", "SETRANGE e 100000 z", "EXEC", "COPY f g", "SET f short")
		check := func() {
			for _, host := range c.Running() {
				client := c.Client(host)
				for key, want := range map[string]string{"a": "xy1", "c": "xy2", "e": "zy", "g": "xy"} {
					client.Expect(want, "GETRANGE", key, "100000", "-1")
				}
				client.Expect("[nil nil short]", "MGET", "b", "d", "f")
			}
		}
		check()
		c.PowerFail(1, 2)
		c.Boot(1, 2)
		check()
	})
}
