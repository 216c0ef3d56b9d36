// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// takeLock takes a lock for "owner" and returns its fencing token. An attempt with an unknown outcome
// is safe to retry, because only the holder gets a token.
func takeLock(t *testing.T, n *node, key string) (fence int64) {
	t.Helper()
	client := n.resp[exact]
	lab.Eventually(t, lab.MaxWait, func() error {
		err := client.SetNX(t.Context(), key, "owner", day).Err()
		if err != nil {
			return err
		}
		fence, err = client.Do(t.Context(), "LATERAL.FENCE", key, "owner").Int64()
		return err
	})
	return fence
}

func (n *node) exactStatus() (*cache.ExactStatus, error) {
	st, err := n.HTTP.Status(n.T.Context())
	if err != nil {
		return nil, err
	}
	for _, r := range st.Regions {
		if r.Exact != nil {
			return r.Exact, nil
		}
	}
	return nil, fmt.Errorf("%s has no exact region", n)
}

// awaitVoters waits until both hosts are Raft voters, and all members are up to date. Waiting for
// readiness is not enough, because stopping a node at that point could still lose the quorum.
func (c *cluster) awaitVoters() {
	c.t.Helper()
	lab.Eventually(c.t, lab.MaxWait, func() error {
		for _, n := range c.hosts {
			st, err := n.exactStatus()
			if err != nil {
				return err
			}
			if !isSettled(st, len(c.hosts)) {
				return fmt.Errorf("%s sees %+v", n, st)
			}
		}
		return nil
	})
}

func isSettled(st *cache.ExactStatus, minVoters int) bool {
	voters := 0
	for _, m := range st.Members {
		if !m.Reachable || m.Lag > 0 {
			return false
		}
		if m.Role == "leader" || m.Role == "voter" {
			voters++
		}
	}
	return st.Problem == "" && voters >= minVoters
}
