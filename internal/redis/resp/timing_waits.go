// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math"
	"math/rand/v2"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A waitSampler measures how long a client waits for some of its replies, for Config.ObserveWait. Unlike a lap of the
// stopwatch, that time includes the gate, the earlier requests of a pipeline, the primary and the commit.
type waitSampler struct {
	arrived time.Duration // of the current requests, on the clock of Server.uptime
	skip    int           // requests before the next sample
	blocked bool          // the current request has waited because the client asked for that
	open    []waitSample  // their replies have not left yet
}

type waitSample struct {
	region  *keyspace.Region
	wrote   bool
	arrived time.Duration
}

// drawSkip returns a geometric number, so that short connections are sampled like long ones.
func drawSkip(config *Config) int {
	return int(rand.ExpFloat64() / -math.Log1p(-1/float64(config.SampleRate)))
}

// ran follows some requests with the same command, which have been carried out or forwarded.
func (w *waitSampler) ran(c *client, cmd *command.Command, args [][]byte, count int) {
	if c.server.config.ObserveWait == nil {
		return
	}
	if w.blocked {
		w.blocked, w.arrived = false, c.server.uptime()
		return
	}
	for w.skip -= count; w.skip < 0; w.skip += 1 + drawSkip(&c.server.config) {
		if !cmd.Has(command.ReadOnly | command.Write | command.Executes) {
			continue
		}
		region := c.session.Database().Base
		if key := cmd.FirstKey(args); key != nil {
			region = c.session.Key(key).Region
		}
		w.open = append(w.open, waitSample{region, !cmd.Has(command.ReadOnly), w.arrived})
	}
}

// answered ends the samples, whose replies are about to be written.
func (w *waitSampler) answered(s *Server) {
	for _, sample := range w.open {
		s.config.ObserveWait(sample.region.Name(), sample.wrote, s.started.Add(sample.arrived))
	}
	w.open = w.open[:0]
}
