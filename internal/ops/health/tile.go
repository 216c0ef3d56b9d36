// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"slices"

	"lateral/internal/base/textfmt"
)

// The topics of the four tiles on the overview page. They are also the IDs of the tiles' charts.
const (
	TopicMesh      = "mesh"
	TopicAgreement = "agreement"
	TopicLoss      = "loss"
	TopicSpeed     = "speed" // requests are slow or refused
)

// TopicSurvival is for advice about a cluster that works as it was set up. It has no tile.
const TopicSurvival = "survival"

// A Tile is a box on the dashboard's overview page that shows the state of one topic.
type Tile struct {
	Topic    string `json:"topic"`
	Title    string `json:"title"`
	Level    Level  `json:"level"`
	Headline string `json:"headline"`
	Detail   string `json:"detail"`
	Code     string `json:"code,omitempty"` // of the problem that the tile shows
}

// Showing returns the tile with the worst problem or warning of its topic in s. If there is none,
// it returns t.
func (t Tile) Showing(s *Status) Tile {
	problems, warnings := s.Distinct()
	ofTopic := slices.DeleteFunc(slices.Concat(problems, warnings), func(p Problem) bool {
		// The verdict leaves out the refusals that such a problem causes, so the tile of requests shows the cause.
		if t.Topic == TopicSpeed && p.causesRefusals() {
			return false
		}
		return cmp.Or(p.Condition().Topic, TopicMesh) != t.Topic // a newer peer may send an unknown code
	})
	if len(ofTopic) == 0 {
		return t
	}
	// Among equals, prefer the problem that most hosts report. A slow host also finds its peers slow.
	worst := slices.MaxFunc(ofTopic, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Level, b.Level), cmp.Compare(len(a.Hosts), len(b.Hosts)))
	})
	t.Code, t.Level, t.Detail = worst.Code, min(max(worst.Level, Warning), Failure), worst.Text
	t.Headline = cmp.Or(worst.Condition().Headline, "Problem")
	// One dead host causes several problems, so count their subjects.
	others := map[string]bool{}
	for _, p := range ofTopic {
		if p.Subject != "" && p.Subject != worst.Subject {
			others[p.Subject] = true
		}
	}
	if len(others) > 0 {
		t.Detail += "; " + textfmt.Count(len(others), "more problem")
	}
	return t
}
