// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"

	"lateral/internal/base/cache"
)

// The topics of the four tiles on the overview page. They are also the IDs of the tiles' charts.
const (
	TopicMesh      = "mesh"
	TopicAgreement = "agreement"
	TopicLoss      = "loss"
	TopicSpeed     = "speed" // requests are slow or refused
)

// A Tile is a box on the dashboard's overview page that shows the state of one topic.
type Tile struct {
	Topic    string `json:"topic"`
	Title    string `json:"title"`
	Level    Level  `json:"level"`
	Headline string `json:"headline"`
	Detail   string `json:"detail"`
}

// A Summary is the overall state of all services on a host. It also covers nodes that record no
// history, which the dashboard's tiles would otherwise miss.
type Summary struct {
	Complete, SettingsDiffer, Standalone bool
	// LinksMissing and Causes say why the mesh is not complete. Both may be unset if that is unknown.
	LinksMissing bool
	Causes       []cache.Fault
}

// Causes returns the problems that make a mesh incomplete although all its links are up.
func Causes(problems []Problem) (causes []cache.Fault) {
	for _, p := range problems {
		if c := p.Condition(); c.Fault || c.Unsettled {
			causes = append(causes, cache.Fault{Kind: p.Code, Text: p.Text})
		}
	}
	return causes
}

// With returns the tile t, changed to show a problem if t is OK but the host's summary s has a
// problem of t's topic. For a standalone host, it changes the text of the mesh tile to say so.
func (t Tile) With(s Summary) Tile {
	cause := slices.IndexFunc(s.Causes, func(f cache.Fault) bool { return Lookup(f.Kind).Topic == t.Topic })
	switch {
	case t.Level != OK:
	case t.Topic == TopicMesh && !s.Complete && (s.LinksMissing || len(s.Causes) == 0):
		return t.showing(Lookup(Incomplete), "lateral status says why")
	case t.Topic == TopicAgreement && s.SettingsDiffer:
		return t.showing(Lookup(cache.FaultSettings), "hosts may answer differently; lateral status lists the settings")
	case cause >= 0:
		return t.showing(Lookup(s.Causes[cause].Kind), s.Causes[cause].Text)
	case t.Topic == TopicMesh && s.Standalone:
		t.Headline, t.Detail = "Standalone", "to add a host: lateral invite"
	}
	return t
}

func (t Tile) showing(c *Condition, detail string) Tile {
	t.Level, t.Headline, t.Detail = c.Level, c.Headline, detail
	return t
}
