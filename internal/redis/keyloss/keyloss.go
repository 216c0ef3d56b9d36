// SPDX-License-Identifier: Apache-2.0

// Package keyloss predicts what an operator's step would destroy, such as lowering a memory limit or
// removing all keys with a prefix.
//
// The Redis server answers a Request with an Outcome, and saves the endangered keys as a restore
// point if the Request asks for that. The command line shows the Outcome's effects and asks for
// confirmation. CONFIG SET cannot ask, so it only saves the keys.
//
// Requests and outcomes are JSON. They are the argument and reply of LATERAL.GUARD, and of the
// service replication.Guard, through which a host without all keys asks the primary.
package keyloss

// A Request describes a step that has not been carried out yet. The step either changes settings or
// removes keys.
type Request struct {
	Set     map[string]string `json:"set,omitempty"`   // the new values, by setting name
	Unset   []string          `json:"unset,omitempty"` // the settings that lose their cluster-wide value
	Removal *Removal          `json:"removal,omitempty"`

	// Save asks for a restore point with the keys that the step may drop.
	Save bool `json:"save,omitempty"`
}

// A Removal removes the keys of a database that start with Prefix. With an empty Prefix it is a
// flush, which makes its own restore point, so Request.Save has no effect.
type Removal struct {
	Region string `json:"region"`
	Prefix []byte `json:"prefix,omitempty"`
}

// An Outcome is the answer to a Request.
type Outcome struct {
	// Effects lists the harm that the step would do, as sentences. It is empty for a harmless step.
	Effects []string `json:"effects,omitempty"`
	// NotKept says why the keys that the step drops get no restore point. It is "" if they get one,
	// or if the step drops no keys.
	NotKept string `json:"not_kept,omitempty"`
	// Irreversible is true if the step also destroys data that no restore point would hold, such as
	// older restore points.
	Irreversible bool `json:"irreversible,omitempty"`

	Point   string `json:"point,omitempty"`   // the name of the restore point that Request.Save has made
	Failure string `json:"failure,omitempty"` // why the step could not be assessed, or its keys not be saved

	// RestoreOn is a host on which lateral restore can load Point. It is "" if the host that was
	// asked can do so, which a light host or a witness cannot.
	RestoreOn string `json:"restore_on,omitempty"`
}
