// SPDX-License-Identifier: Apache-2.0

//go:build ci

package command

import (
	"fmt"
	"testing"

	"lateral/internal/base/cache"
)

func TestRepliesKeepTheirText(t *testing.T) {
	for want, err := range map[string]error{
		"OOM region Jobs: region is full":                                                fmt.Errorf("region Jobs: %w", cache.ErrFull),
		"OOM command not allowed when used memory > 'maxmemory' on web1. " + cacheAdvice: fmt.Errorf("put in database 3: %w on web1", cache.ErrMemory),
		"ERR host is stopping: put in database 3":                                        fmt.Errorf("%w: put in database 3", cache.ErrStopping),
	} {
		if got := ReplyOf(err); got != want {
			t.Errorf("ReplyOf = %q, want %q", got, want)
		}
	}
}
