// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"strings"

	"lateral/internal/transfer/respclient"
)

// refusalText explains why LATERAL.CONFIG check has failed. Release 7ef80dee does not have that
// subcommand, and reports a syntax error.
func refusalText(err error) string {
	if respclient.Is(err, "ERR syntax error") {
		return "the service runs an earlier build, and needs a restart"
	}
	return strings.TrimPrefix(err.Error(), "ERR ")
}
