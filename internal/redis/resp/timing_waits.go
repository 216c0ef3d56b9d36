// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math"
	"math/rand/v2"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A waitSampler measures how long a client waits for a sample of its replies, for
// Config.ObserveWait. Unlike the stopwatch, it measures the whole wait, including the command lock,
// earlier requests of the pipeline, the primary and the commit.
type waitSampler struct {
	arrived time.Duration // when the current requests arrived, as a Server.uptime
	skip    int           // the number of requests to skip before the next sample
	blocked bool          // the current request blocked on purpose, like BLPOP, and is not sampled
	open    []waitSample  // the samples whose replies have not been sent yet
}

type waitSample struct {
	region  *keyspace.Region
	wrote   bool
	arrived time.Duration
}

// drawSkip returns how many requests to skip before the next sample. The number is geometrically
// distributed, so that short connections are sampled at the same rate as long ones.
func drawSkip(config *Config) int {
	return int(rand.ExpFloat64() / -math.Log1p(-1/float64(config.SampleRate)))
}

// ran records count requests with the same command that were executed or forwarded, and samples
// some of them.
func (w *waitSampler) ran(c *client, cmd *command.Command, args [][]byte, count int) {
	if c.server.config.ObserveWait == nil {
		return
	}
	if w.blocked {
		w.blocked, w.arrived = false, c.server.uptime()
		return
	}
	for w.skip -= count; w.skip < 0; w.skip += 1 + drawSkip(&c.server.config) {
		if !cmd.Has(command.ReadOnly|command.Write|command.Executes) || c.session.InVacant() {
			continue
		}
		region := c.session.Database().Base
		if key := cmd.FirstKey(args); key != nil {
			region = c.session.Key(key).Region
		}
		w.open = append(w.open, waitSample{region, !cmd.Has(command.ReadOnly), w.arrived})
	}
}

// answered reports the open samples to Config.ObserveWait. It is called just before their replies
// are written.
func (w *waitSampler) answered(s *Server) {
	for _, sample := range w.open {
		s.config.ObserveWait(sample.region.Name(), sample.wrote, s.started.Add(sample.arrived))
	}
	w.open = w.open[:0]
}
