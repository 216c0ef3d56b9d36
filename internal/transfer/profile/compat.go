// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"strings"

	"lateral/internal/transfer/respclient"
)

// refusalText explains why LATERAL.CONFIG has failed. A service of 7ef80dee does not know its action check.
func refusalText(err error) string {
	if respclient.Is(err, "ERR syntax error") {
		return "the service runs an earlier build, and needs a restart"
	}
	return strings.TrimPrefix(err.Error(), "ERR ")
}
