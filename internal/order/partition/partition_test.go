// SPDX-License-Identifier: Apache-2.0

package partition

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
)

// A side is a node at the end of a partition.
type side struct {
	History
	peers    []Peer
	collided func(region, key string) // nil while nothing is watched
	counts   []int                    // of its reports
}

func (s *side) link(ctx context.Context, began time.Time) {
	s.Ended(ctx, "other", began, Node{
		Watch: func(_ time.Duration, collided func(string, string)) func() {
			s.collided = collided
			return func() { s.collided = nil }
		},
		Redact: strings.ToUpper,
		Peers:  func() []Peer { return s.peers },
		Report: func(p cache.Partition) { s.counts = append(s.counts, p.Collisions) },
		Logger: slog.New(slog.DiscardHandler),
	})
}

func (s *side) ask(context.Context, []byte) ([]byte, error) { return s.Answer() }

func TestNodesReportTheUnionOfTheirFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a, b, earlier side
		earlier.link(t.Context(), time.Now().Add(-time.Second))
		earlier.collided("R", "of another partition")
		time.Sleep(time.Hour)
		silent := func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		a.peers, b.peers = []Peer{b.ask, silent, earlier.ask}, []Peer{a.ask}
		for key, s := range map[string]*side{"a": &a, "b": &b} {
			s.link(t.Context(), time.Now().Add(-time.Minute))
			s.collided("R", key)
			s.collided("R", "both")
		}
		time.Sleep(20 * time.Second)
		b.collided("R", "late")
		time.Sleep(time.Hour)
		synctest.Wait()
		for _, s := range []*side{&a, &b} {
			if got := fmt.Sprint(s.counts, s.List()[0].Keys); got != "[3 4] [R A R B R BOTH R LATE]" {
				t.Errorf("counts and keys: %s", got)
			}
			if s.collided != nil {
				t.Error("the watch has not ended")
			}
		}
	})
}

func TestNodesOfOneSideAreOnePartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h History
		for n := 1; n <= 2*maxPartitions; n++ {
			began := time.Now()
			time.Sleep(time.Minute)
			h.add("first", began)
			time.Sleep(time.Second)
			h.add("second", began)
			if got := len(h.List()); got != min(n, maxPartitions) {
				t.Fatalf("it lists %d after %d", got, n)
			}
		}
	})
}
