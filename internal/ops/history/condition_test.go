// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	testcluster "lateral/internal/testutil/cluster"
)

// A newly added health condition makes the affected node unready, and its healthy peer reports the problem.
func TestNewConditionReachesPeers(t *testing.T) {
	var sick atomic.Value // the name of a host
	table := health.Conditions
	defer func() { health.Conditions = table }()
	health.Conditions = append(slices.Clip(table), &health.Condition{
		Code: "fever", Level: health.Failure, Topic: health.TopicSpeed, Unready: cache.ReasonMesh,
		Sentence: "{node} is hot", Remedy: "cool {subject}",
		Find: health.EachNode(func(n *cache.Status, report func(health.Problem)) {
			if sick.Load() == n.Host {
				report(health.Problem{})
			}
		}),
	})
	testcluster.Run(t, testcluster.Options{}, func(c *testcluster.Cluster) {
		healthy := c.Nodes[1].History()
		c.Nodes[2].History()
		st := c.Nodes[2].Status()
		sick.Store(st.Host)
		time.Sleep(2 * time.Second)
		found := healthy.Health(c.T.Context()).Status.Problems
		if len(found) != 1 || found[0].Remedy != "cool "+st.Host {
			c.T.Errorf("findings: %+v, want one about the affected host", found)
		}
		for host, want := range map[int]bool{1: false, 2: true} {
			verdict, err := c.Nodes[host].History().Status(c.T.Context())
			if own := verdict.ProblemsOf(new(c.Nodes[host].Status())); err != nil || health.HasCode(own, "fever") != want {
				c.T.Errorf("problems of h%d = %+v, %v; want fever only on the affected host", host, own, err)
			}
		}
		if c.Nodes[1].Ready() != nil || !errors.Is(c.Nodes[2].Ready(), cache.ErrNotReady) {
			c.T.Errorf("ready: %v and %v, want nil and ErrNotReady", c.Nodes[1].Ready(), c.Nodes[2].Ready())
		}

		sick.Store("")
		time.Sleep(2 * time.Second)
		found = healthy.Health(c.T.Context()).Status.Problems
		if len(found) > 0 || c.Nodes[2].Ready() != nil {
			c.T.Errorf("after recovery: findings = %+v, Ready = %v; want none and nil", found, c.Nodes[2].Ready())
		}
	})
}
