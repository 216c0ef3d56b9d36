// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// A countingServer counts the messages and the losses that a Bus reports.
type countingServer struct {
	Server
	delivered, losses atomic.Int32
}

func (s *countingServer) Deliver(Topic, string)                { s.delivered.Add(1) }
func (s *countingServer) Missed(string)                        { s.losses.Add(1) }
func (*countingServer) Greet(func(verb, text string))          {}
func (*countingServer) Handle(_, _ string, reply func(string)) { reply("") }

func attachCounting(s *meshtest.Station) (*Bus, *countingServer) {
	b, server := New(Config{}), new(countingServer)
	b.Attach(s.Mesh)
	b.Serve(server)
	return b, server
}

// A sender's shutdown notice can overtake its published messages on a slow link. The receiver must report a
// loss in that case, and only then.
func TestGoodbyeShowsWhetherMessagesWereLost(t *testing.T) {
	const messages = 1000
	for _, flushes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			from, to := meshtest.New(t, n, 1, 1), meshtest.New(t, n, 2, 2)
			sender, _ := attachCounting(from)
			_, receiver := attachCounting(to)
			meshtest.Join(t, from, to)
			n.SetRate(meshtest.At(1), meshtest.At(2), 8<<20)
			sender.mu.Lock()
			for range messages {
				sender.sendMessage(sender.peers[0], Topic{Channel, "c"}, strings.Repeat("x", 10_000))
			}
			sender.mu.Unlock()
			if flushes {
				sender.Flush()
			}
			from.Stop()
			time.Sleep(2 * gracePeriod) // virtual time
			delivered, losses := receiver.delivered.Load(), receiver.losses.Load()
			if (delivered == messages) != flushes || (losses == 0) != flushes {
				t.Errorf("with Flush = %t: %d of %d messages and %d losses, want all messages after Flush and a loss otherwise", flushes, delivered, messages, losses)
			}
		})
	}
}
