// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
)

// Probe connects to a server, and waits until invalidations arrive from all masters. It returns the
// masters, or an error as soon as a cause of failure is known or ctx ends.
func Probe(ctx context.Context, c masters.Config) (addrs []string, err error) {
	s := Open(c)
	t := s.Tier(TierConfig{Region: "probe"})
	life, stop := context.WithCancel(ctx)
	var run sync.WaitGroup
	run.Go(func() { s.Run(life) })
	defer func() { stop(); run.Wait() }()
	for {
		st := t.Status()
		switch {
		case st.Works:
			return st.Tracked, nil
		case ctx.Err() != nil, st.Why != notYet && st.Why != "":
			return nil, errors.New(st.Why)
		}
		sleep.For(ctx, 10*time.Millisecond)
	}
}
