// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// A Survey asks several Sentinels or Cluster nodes for the masters at the same time.
type Survey struct {
	Addrs []string
	// Voters are the addresses among Addrs that decide on failovers. Any majority of them includes
	// one that took part in the last failover, so the survey waits only briefly for the others, which
	// may be frozen. Without voters, the survey waits for every address.
	Voters []string
	// Ask must return when its context ends.
	Ask func(ctx context.Context, addr string) (ClaimsReport, error)
}

// minSurveyGrace is the least time for which a survey waits for further answers once it has a majority.
const minSurveyGrace = 20 * time.Millisecond

// Run returns the reports in the order of Addrs, or the errors if there is no report. Requests that
// it has not waited for keep running in tasks, until the timeout or the end of ctx.
func (s Survey) Run(ctx context.Context, timeout time.Duration, tasks *sync.WaitGroup) ([]ClaimsReport, error) {
	type answer struct {
		index  int
		report ClaimsReport
		err    error
	}
	answers, began := make(chan answer, len(s.Addrs)), time.Now()
	for i, addr := range s.Addrs {
		tasks.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			report, err := s.Ask(ctx, addr)
			answers <- answer{i, report, err}
		})
	}

	reports, errs := make([]ClaimsReport, len(s.Addrs)), make([]error, len(s.Addrs))
	var graceOver <-chan time.Time
	for left, votes := len(s.Addrs), 0; left > 0; left-- {
		select {
		case <-graceOver:
			left = 0
		case a := <-answers:
			errs[a.index] = a.err
			if a.err != nil {
				continue
			}
			reports[a.index] = a.report
			if slices.Contains(s.Voters, s.Addrs[a.index]) {
				votes++
			}
		}
		if 2*votes > len(s.Voters) && graceOver == nil {
			graceOver = time.After(max(time.Since(began), minSurveyGrace))
		}
	}
	reports = slices.DeleteFunc(reports, func(r ClaimsReport) bool { return r.From == "" })
	if len(reports) == 0 {
		return nil, cmp.Or(errors.Join(errs...), ErrDown)
	}
	return reports, nil
}
