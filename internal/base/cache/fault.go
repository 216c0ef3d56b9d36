// SPDX-License-Identifier: Apache-2.0

package cache

// A Fault is a reason why clients get wrong answers or errors although all links may be up.
// A mesh with a fault is not complete.
type Fault struct {
	Kind   string `json:"kind"`             // the health code, such as FaultSettings
	Region string `json:"region,omitempty"` // "" if the fault concerns the mapping of Redis databases to regions
	Key    string `json:"key,omitempty"`    // the setting that differs
	Text   string `json:"text"`
}

// The values of Fault.Kind. They are a stable interface.
const (
	FaultSettings   = "settings"   // nodes differ in a setting that changes answers
	FaultUnwritable = "unwritable" // a region rejects all writes
	FaultDisk       = "disk"       // a node cannot keep its data in the state directory
)

// A SettingDifference is a setting whose value differs between this node and a peer.
type SettingDifference struct {
	Region string `json:"region,omitempty"` // "" if the setting concerns the mapping of Redis databases to regions
	// Key names the setting, such as "MaxObjects". If Region is "", it names a mapping, such as
	// "database 0" or "key prefix lock:*".
	Key   string  `json:"key"`
	Here  Setting `json:"here"`
	There Setting `json:"there"`
	// Effect describes how the difference changes the results that clients get. If it is "", the
	// difference is harmless and only informational.
	Effect string `json:"effect,omitempty"`
}

// A Setting is a configured value, and the place where it was configured.
type Setting struct {
	Value string `json:"value"`
	Where string `json:"where,omitempty"` // file:line, a flag or "default"; "" if a peer does not report it
}

// A HostDifference is a Redis setting whose value differs between this host and a linked host.
type HostDifference struct {
	Name  string  `json:"name"`
	Peer  Party   `json:"peer"`
	Here  Setting `json:"here"`
	There Setting `json:"there"`
}

// An Override is a flag or configuration line of one host that has no effect, because the
// cluster-wide value takes precedence.
type Override struct {
	Name    string  `json:"name"` // the name of a Redis setting, or "users"
	Own     Setting `json:"own"`
	InForce Setting `json:"in_force"`
}
