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

// Wrong returns an error that marks a reply as incorrect. Excusable never accepts such an error.
func Wrong(format string, args ...any) error { return wrongAnswer{fmt.Errorf(format, args...)} }

// Excusable reports whether err is acceptable while a fault allows the client's host to be
// unavailable. Connection errors and LOADING are acceptable; other error replies and incorrect
// replies are not.
func Excusable(err error) bool {
	var reply redis.Error
	if errors.As(err, &reply) {
		return redis.IsLoadingError(err)
	}
	return !errors.As(err, new(wrongAnswer))
}

// mayHaveRun reports whether a request that failed with err may still have been executed.
func mayHaveRun(err error) bool {
	var failed *net.OpError
	if errors.As(err, &failed) {
		return failed.Op == "read"
	}
	return !redis.IsLoadingError(err)
}
