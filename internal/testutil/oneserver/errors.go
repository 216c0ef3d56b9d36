// SPDX-License-Identifier: Apache-2.0

//go:build ci

package oneserver

import (
	"errors"
	"fmt"
	"net"

	"github.com/redis/go-redis/v9"
)

type wrongAnswer struct{ error }

// Wrong returns the error for a wrong answer, which no fault excuses.
func Wrong(format string, args ...any) error { return wrongAnswer{fmt.Errorf(format, args...)} }

// Excusable reports whether a client may see an error while its own host need not serve: a lost
// connection, or LOADING.
func Excusable(err error) bool {
	var reply redis.Error
	if errors.As(err, &reply) {
		return redis.IsLoadingError(err)
	}
	return !errors.As(err, new(wrongAnswer))
}

func mayHaveRun(err error) bool {
	var failed *net.OpError
	if errors.As(err, &failed) {
		return failed.Op == "read"
	}
	return !redis.IsLoadingError(err)
}
