// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster"
)

func TestBacklogOfLongMessagesArrivesWhole(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		subscriber, publisher := c.Client(2), c.Client(2)
		subscriber.Words("SUBSCRIBE news")
		var sent []string
		publisher.Words("MULTI")
		for i, size := range []int{200 << 10, 10, 300 << 10, 70 << 10, 150 << 10, 1} {
			sent = append(sent, strings.Repeat(fmt.Sprint(i), size))
			publisher.Do("PUBLISH", "news", sent[i])
		}
		publisher.Words("EXEC")
		for i, text := range sent {
			if got := subscriber.Receive(); got != "[message news "+text+"]" {
				t.Fatalf("message %d differs from what was published (%d bytes): %.40s", i, len(got), got)
			}
		}
	})
}
