// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// OrderStatus says which node runs the writes of the regions with Mode=ordered, as one node sees it.
type OrderStatus struct {
	Endpoint  string `json:"endpoint"`
	Primary   string `json:"primary,omitempty"` // host/service.endpoint; "" while one is being chosen
	IsPrimary bool   `json:"is_primary,omitempty"`
	Problem   string `json:"problem,omitempty"` // why writes wait here

	Partitions []Partition `json:"partitions,omitempty"` // the latest, in order
}

// A Partition is a time in which another node had another primary. Locks and counters were per side
// meanwhile, and the sides have been merged since.
type Partition struct {
	With  string    `json:"with"`
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`

	Collisions int      `json:"collisions"`     // keys that both sides wrote
	Keys       []string `json:"keys,omitempty"` // the first of them
}
