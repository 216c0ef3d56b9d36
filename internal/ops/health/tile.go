// SPDX-License-Identifier: Apache-2.0

package health

import (
	"lateral/cache"
)

// The topics of the four tiles on the overview page. They are also the IDs of the tiles' charts.
const (
	TopicMesh      = "mesh"
	TopicAgreement = "agreement"
	TopicLoss      = "loss"
	TopicSpeed     = "speed"
)

// A Tile shows the state of one topic on the overview page.
type Tile struct {
	Topic    string `json:"topic"`
	Title    string `json:"title"`
	Level    Level  `json:"level"`
	Headline string `json:"headline"`
	Detail   string `json:"detail"`
}

// A Summary is the overall state of all services on a host. Unlike the tiles, it also covers nodes
// that record no samples.
type Summary struct{ Complete, SettingsDiffer, Standalone bool }

// With returns t adjusted for s, so that a tile does not show OK while the host's summary shows a
// problem. It also labels the mesh tile of a standalone host.
func (t Tile) With(s Summary) Tile {
	switch {
	case t.Level != OK:
	case t.Topic == TopicMesh && !s.Complete:
		return t.showing(Lookup(Incomplete), "lateral status says why")
	case t.Topic == TopicMesh && s.Standalone:
		t.Headline, t.Detail = "Standalone", "to add a host: lateral invite"
	case t.Topic == TopicAgreement && s.SettingsDiffer:
		return t.showing(Lookup(cache.FaultSettings), "hosts may answer differently; lateral status names the settings")
	}
	return t
}

func (t Tile) showing(c *Condition, detail string) Tile {
	t.Level, t.Headline, t.Detail = c.Level, c.Headline, detail
	return t
}
