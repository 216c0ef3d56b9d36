// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// A joining node reports why it is not ready until it has loaded the cluster's data.
func TestWaitReady(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 2; i++ {
			c.own(i)
		}
		c.within(time.Second, 2)
		if err := c.nodes["1"].WaitReady(c.T.Context()); err != nil {
			t.Error(err)
		}
		for i := range 3000 {
			c.put("1", "Rep", fmt.Sprint("k", i), strings.Repeat("v", 1000))
		}
		c.slow(10*time.Millisecond, 3, 1, 2)
		c.own(3)
		n := c.nodes["3"]
		st := n.Status()
		if err := n.Ready(); !errors.Is(err, cache.ErrNotReady) || !strings.Contains(err.Error(), "region Rep: looking for peers") || len(st.Unready()) == 0 {
			t.Errorf("Ready = %v, Unready = %v, want region Rep looking for peers", err, st.Unready())
		}
		short, cancel := context.WithTimeout(c.T.Context(), time.Millisecond)
		defer cancel()
		if err := n.WaitReady(short); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, cache.ErrNotReady) {
			t.Errorf("error = %v, want DeadlineExceeded and ErrNotReady", err)
		}
		if err := n.WaitReady(c.T.Context()); err != nil {
			t.Error(err)
		}
		if st := n.Status(); len(st.Unready()) != 0 {
			t.Errorf("Unready after WaitReady = %v, want none", st.Unready())
		}
		c.expect("3", "Rep", "k2999", strings.Repeat("v", 1000))
	})
}
