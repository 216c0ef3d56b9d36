// SPDX-License-Identifier: Apache-2.0

package service

import (
	"lateral/internal/redis/resp"
	"lateral/internal/transfer/importer"
)

// ImportSettings has an import compare settings and users, and read the users' rules as a service does.
func ImportSettings(take bool) *importer.Settings {
	return &importer.Settings{Catalog: resp.Catalog(), Take: take}
}
