// SPDX-License-Identifier: Apache-2.0

package cache

// A Fault is a reason why clients get wrong answers or errors although all links may be up.
// A mesh with a fault is not complete.
type Fault struct {
	Kind   string `json:"kind"`             // the code of its condition, such as FaultSettings
	Region string `json:"region,omitempty"` // "" for the map of Redis databases
	Key    string `json:"key,omitempty"`    // the setting that differs
	Text   string `json:"text"`
}

// Kinds of faults: a stable interface.
const (
	FaultSettings   = "settings"   // nodes differ in a setting that changes answers
	FaultUnwritable = "unwritable" // a region takes no writes
	FaultDisk       = "disk"       // a node cannot keep its data in the state directory
)

// A SettingDifference is a setting that has another value at a peer.
type SettingDifference struct {
	Region string  `json:"region,omitempty"` // "" for the map of Redis databases
	Key    string  `json:"key"`              // "MaxObjects"; without a region "database 0" or "key prefix lock:*"
	Here   Setting `json:"here"`
	There  Setting `json:"there"`
	// Effect says how the difference changes answers. If it changes none, Effect is "" and the
	// difference is only a remark.
	Effect string `json:"effect,omitempty"`
}

// A Setting is a value with its origin.
type Setting struct {
	Value string `json:"value"`
	Where string `json:"where,omitempty"` // file:line, a flag or "default"; "" if a peer does not say
}

// A HostDifference is a setting of Redis's that has another value on a linked host.
type HostDifference struct {
	Name  string  `json:"name"`
	Peer  Party   `json:"peer"`
	Here  Setting `json:"here"`
	There Setting `json:"there"`
}

// An Override is a flag or a line of one host that has no effect, because the cluster has another value.
type Override struct {
	Name    string  `json:"name"` // of a setting of Redis's, or "users"
	Own     Setting `json:"own"`
	InForce Setting `json:"in_force"`
}
