// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// leadToWitness tells the operator of a cluster of two hosts that it needs a witness. At a terminal, it
// offers to set up the SQL witness. The join has succeeded whatever happens here.
func (c *joinCmd) leadToWitness(ctx context.Context, s *console.Streams, st *cache.Status) {
	if !health.LacksWitness(st.Order) {
		return
	}
	warning := health.Lookup(health.NoWitness)
	s.Err.Printf("warning: %s: %s.\n", warning.Sentence, warning.Why)
	s, asks, release := c.terminal(s)
	defer release()
	if asks {
		answer, _ := s.ReadLine(ctx, "Use a MySQL, MariaDB or PostgreSQL server as the witness now? [y/N]")
		if isYes(answer) {
			change := settingChange{runningService: runningService{Locator: c.Locator, Service: st.Service}}
			err := change.setWitness(ctx, s, "-")
			if err == nil {
				return
			}
			s.Err.Problem(console.ProblemOf(err))
		}
	}
	s.Err.Printf("Next, %s\n", warning.Remedy)
}
