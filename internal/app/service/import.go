// SPDX-License-Identifier: Apache-2.0

package service

import (
	"lateral/internal/redis/resp"
	"lateral/internal/transfer/importer"
)

// ImportSettings returns the configuration with which an import compares the source's settings and
// users, and parses ACL rules in the same way as a service.
func ImportSettings(take bool) *importer.Settings {
	return &importer.Settings{Catalog: resp.Catalog(), Take: take}
}
