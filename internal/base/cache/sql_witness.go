// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A SQLWitnessStatus describes the SQL server that decides which of two hosts continues when they lose contact. It shows
// one node's view.
type SQLWitnessStatus struct {
	Server string `json:"server"` // the URL without its password
	// Used is set if the cluster has exactly two permanent hosts, and both hold data. Otherwise the fields below are zero.
	Used bool `json:"used"`
	// Ready is set if either host would continue without the other host now.
	Ready bool             `json:"ready"`
	Hosts []SQLWitnessHost `json:"hosts,omitempty"`
	// Disagrees is set if the hosts reach different servers, or have found different rows in several checks.
	Disagrees bool `json:"disagrees,omitempty"`
	// FailingFor is how long an error has kept the witness from being ready, or 0.
	FailingFor time.Duration `json:"failing_for_ns,omitempty"`
	// LocalAccepted is set if the server runs on the machine of one host, and the operator has confirmed that.
	LocalAccepted bool `json:"local_accepted,omitempty"`
	// Unencrypted is set if this node's links may carry the password without encryption.
	Unencrypted bool `json:"unencrypted,omitempty"`
	// Wait says why the witness does not let this node continue without the other host, for example
	// SQLWitnessChoseOther. It is "" unless the node waits.
	Wait string `json:"wait,omitempty"`
}

// The values of SQLWitnessStatus.Wait.
const (
	SQLWitnessUnanswered   = "unanswered"    // the server has not answered yet
	SQLWitnessChoseOther   = "chose-other"   // the other host may continue
	SQLWitnessCannotChoose = "cannot-choose" // the server has changed or has lost writes, or was not ready for this process
)

// A SQLWitnessHost describes one host's access to the SQL witness.
type SQLWitnessHost struct {
	Name    string `json:"name"`
	Self    bool   `json:"self,omitempty"`
	State   string `json:"state"`             // such as SQLWitnessReachable
	Problem string `json:"problem,omitempty"` // why the host's last check or login has failed
	Refused bool   `json:"refused,omitempty"` // Problem is a refused login or permission
	// ServerIsLocal is set if the server, or a pooler in front of it, runs on the host's machine.
	ServerIsLocal bool `json:"server_is_local,omitempty"`
	// Pooled is set if the host reaches the server through a pooler, and SharesPool if an application may use the same pool.
	Pooled     bool `json:"pooled,omitempty"`
	SharesPool bool `json:"shares_pool,omitempty"`
}

// The values of SQLWitnessHost.State.
const (
	SQLWitnessReachable = "reachable"
	SQLWitnessFailing   = "failing"
	SQLWitnessUnknown   = "unknown" // the host is not connected, or has not finished its first check
)
