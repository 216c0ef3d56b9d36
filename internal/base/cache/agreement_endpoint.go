// SPDX-License-Identifier: Apache-2.0

package cache

// EndpointSettings holds the part of a node's configuration that the peers of one endpoint compare with
// their own. It is sent in the hello, because it does not change while a process runs.
type EndpointSettings struct {
	// Regions holds the settings of the declared regions, and of Redis databases that are created
	// on first use. The key "" holds the settings for all other regions.
	Regions map[string]RegionSettings `json:"regions,omitempty"`
	// Databases maps each Redis database or key prefix to its region. It is empty if the node
	// serves no Redis clients.
	Databases map[string]Setting `json:"databases,omitempty"`
	// Kind is a fingerprint of the configuration. It is equal on nodes that declare the same
	// regions.
	Kind string `json:"kind,omitempty"`
	// Light is true for a light host, which caches only the database keys that it reads.
	Light bool `json:"light,omitempty"`
	// Profile describes the whole node.
	Profile *Profile `json:"profile,omitempty"`
}

// RegionSettings are the settings of one region. A zero Setting has its default.
type RegionSettings struct {
	Mode       Setting `json:"mode"`
	MaxObjects Setting `json:"max_objects,omitzero"`
	MaxBytes   Setting `json:"max_bytes,omitzero"`
	Acks       Setting `json:"acks,omitzero"`
	Strict     Setting `json:"strict,omitzero"`
	TTL        Setting `json:"lifetime,omitzero"`
	Persist    Setting `json:"persist,omitzero"`
	Puts       Setting `json:"puts,omitzero"` // whether a put invalidates; zero in other modes
	Witness    bool    `json:"witness,omitempty"`
	Tiered     bool    `json:"tiered,omitempty"` // a disk or a server keeps what memory evicts

	// Defaults holds the values in effect for settings that no line sets, by the names that Get accepts.
	// They take precedence over the fields above, which then hold a nominal default. Two nodes agree if
	// their nominal defaults do, so a default can depend on the region's mode or on the release.
	Defaults map[string]string `json:"defaults,omitempty"`
}

// Get returns the setting with the name of a ccf.RegionRule. It returns false for any other name.
func (r *RegionSettings) Get(name string) (s Setting, ok bool) {
	switch name {
	case "MaxObjects":
		return r.MaxObjects, true
	case "MaxBytes":
		return r.MaxBytes, true
	case "Acks":
		return r.Acks, true
	case "Strict":
		return r.Strict, true
	case "lifetime":
		return r.TTL, true
	case "Persist":
		return r.Persist, true
	}
	return Setting{}, false
}
