// SPDX-License-Identifier: Apache-2.0

package health

import (
	"lateral/internal/base/cache"
)

// The topics of the four tiles on the overview page. They are also the IDs of the tiles' charts.
const (
	TopicMesh      = "mesh"
	TopicAgreement = "agreement"
	TopicLoss      = "loss"
	TopicSpeed     = "speed"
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
type Summary struct{ Complete, SettingsDiffer, Standalone bool }

// With returns the tile t, changed to show a problem if t is OK but the host's summary s has a
// problem of t's topic. For a standalone host, it changes the text of the mesh tile to say so.
func (t Tile) With(s Summary) Tile {
	switch {
	case t.Level != OK:
	case t.Topic == TopicMesh && !s.Complete:
		return t.showing(Lookup(Incomplete), "lateral status says why")
	case t.Topic == TopicMesh && s.Standalone:
		t.Headline, t.Detail = "Standalone", "to add a host: lateral invite"
	case t.Topic == TopicAgreement && s.SettingsDiffer:
		return t.showing(Lookup(cache.FaultSettings), "hosts may answer differently; lateral status lists the settings")
	}
	return t
}

func (t Tile) showing(c *Condition, detail string) Tile {
	t.Level, t.Headline, t.Detail = c.Level, c.Headline, detail
	return t
}
