// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
)

func TestOrdersArePrintedOnce(t *testing.T) {
	began := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	order := func(delay time.Duration) *cache.OrderStatus {
		p := cache.Partition{With: "b/app.LTCP", Began: began, Ended: began.Add(time.Minute + delay), Collisions: 3,
			Keys: []string{"App jobs", "App \x1b[2J"}}
		return &cache.OrderStatus{Primary: "a/app.LTCP", Partitions: []cache.Partition{p}}
	}
	var out strings.Builder
	printReplications(&console.Screen{Writer: &out}, replications([]cache.Status{
		{Service: "app", Order: order(0)}, {Service: "cache"}, {Service: "worker", Order: order(time.Second)}}))
	want := `ordered regions of app: the primary is a/app.LTCP
2026-01-02 03:05:05: a partition from b/app.LTCP ended after 1m0s; 3 keys were written on both sides
    App jobs
    App \x1b[2J
    and others
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
