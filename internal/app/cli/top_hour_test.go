// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"
	"unicode/utf8"

	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

// lateral top still shows a one-sample peak after shrinking an hour's chart to the width of the terminal.
func TestTopHour(t *testing.T) {
	values := make([]float32, 360)
	for i := range 24 {
		values[i] = history.NoData
	}
	values[41] = 0.4
	now := looks(0, 0)
	now.overview = &clusterOverview{
		health: history.Health{Tiles: []health.Tile{{Topic: "speed", Title: "Speed", Level: health.Warning, Headline: "Slow peer", Detail: strings.Repeat("x", 99)}}},
		timeline: history.Timeline{Events: []history.Finding{{Saw: "b\x1b stopped", Cause: "by anna"}}, Latency: &history.Latency{P50: 40e-6, P99: 2e-3},
			Charts: []history.Chart{{ID: "speed", Unit: history.Seconds, Lines: []history.Line{{Values: values}}}}},
	}
	f := topFrame{sortColumn: columnOf("gets"), width: 79, height: 24}
	text := string(f.draw(now, nil))
	for _, want := range []string{"! Slow peer  ··▁█▁▁", "400 ms", "b� stopped; by anna", "p50 40 µs, p99 2 ms"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	for line := range strings.Lines(text) {
		if utf8.RuneCountInString(line) > 80 {
			t.Errorf("too wide: %s", line)
		}
	}
}
