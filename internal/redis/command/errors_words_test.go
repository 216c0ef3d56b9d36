// SPDX-License-Identifier: Apache-2.0

package command

import (
	"fmt"
	"testing"

	"lateral/cache"
)

func TestRepliesNameDatabases(t *testing.T) {
	for region, want := range map[string]string{"RespDB3": "OOM database 3: database is full", "Jobs": "OOM region Jobs: region is full"} {
		if got := ReplyOf(fmt.Errorf("region %s: %w", region, cache.ErrFull)); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
