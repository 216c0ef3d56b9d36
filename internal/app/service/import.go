// SPDX-License-Identifier: Apache-2.0

package service

import (
	"lateral/internal/redis/resp"
	"lateral/internal/transfer/importer"
)

// ImportSettings returns the configuration that an import uses to compare the source's settings and
// users with the cluster's. It makes the import parse ACL rules in the same way as a service. If
// take is set, the import also copies them.
func ImportSettings(take bool) *importer.Settings {
	return &importer.Settings{Catalog: resp.Catalog(), Take: take}
}
