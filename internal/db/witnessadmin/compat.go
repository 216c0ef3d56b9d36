// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"fmt"

	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication"
)

// unknownStep is a host's answer to a step that its release does not know. It is a wire value.
const unknownStep = "this release does not know the test"

// excuseOldHost handles the failure of the step identify. Release a7161a0a cannot say which server it reaches, so such
// a host allows only a new password for the current server.
func (a *Admin) excuseOldHost(next Setting, h replication.HostState, result stepResult, err error) error {
	if result.Problem != unknownStep {
		return err
	}
	if current, _ := Stored(a.config.Shared); current.Server == next.Server {
		return nil
	}
	return fmt.Errorf("%s runs an earlier release, which cannot check that all hosts reach the same SQL server; upgrade it first", textfmt.Host(h.Name))
}
