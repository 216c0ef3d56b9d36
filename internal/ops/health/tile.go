// SPDX-License-Identifier: Apache-2.0

package health

import (
	"lateral/cache"
)

// The topics are the four questions of the first page, and the IDs of their charts.
const (
	TopicMesh      = "mesh"
	TopicAgreement = "agreement"
	TopicLoss      = "loss"
	TopicSpeed     = "speed"
)

// A Tile answers the question of one topic.
type Tile struct {
	Topic    string `json:"topic"`
	Title    string `json:"title"`
	Level    Level  `json:"level"`
	Headline string `json:"headline"`
	Detail   string `json:"detail"`
}

// A Summary is the state of all services of a host. It covers nodes that record no samples.
type Summary struct{ Complete, SettingsDiffer, Standalone bool }

// With keeps a tile from being green beside a summary that is not.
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
