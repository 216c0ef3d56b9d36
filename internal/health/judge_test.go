// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"
	"testing"
	"time"

	"lateral/cache"
)

func TestCopyWithoutAVoteDoesNotTakeOver(t *testing.T) {
	o := &cache.OrderStatus{TakeoverAfter: time.Minute, Hosts: []cache.HostStatus{
		{Name: "a", State: cache.HostCurrent, Primary: true, Votes: true},
		{Name: "b", State: cache.HostMissing},
		{Name: "c", State: cache.HostCurrent, Ephemeral: true}}}
	if s := orderSurvives(o); s.Hosts != 0 {
		t.Errorf("%+v", s)
	}
}

func TestEachLossOfWritesIsListed(t *testing.T) {
	n := ofOrder(cache.OrderStatus{Partitions: []cache.Partition{
		{Loser: "b/s", Changed: 1, Files: []string{"x"}}, {Loser: "b/s", Changed: 2, Ended: time.Unix(9, 0)}}})
	listed := merge(nil, Of(n).Select(func(c *Condition) bool { return c.Code == Partition }))
	if len(listed) != 2 || !strings.Contains(listed[0].Remedy, "lateral restore") || strings.Contains(listed[1].Remedy, "lateral restore") {
		t.Errorf("%+v", listed)
	}
}
