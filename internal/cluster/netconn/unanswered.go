// SPDX-License-Identifier: Apache-2.0

package netconn

import (
	"context"
	"errors"
	"os"
	"slices"
	"syscall"
)

// Unanswered reports whether an error means that the other host is down or unreachable, rather than that
// it has refused or closed a connection.
func Unanswered(err error) bool {
	causes := []error{context.DeadlineExceeded, os.ErrDeadlineExceeded, syscall.ETIMEDOUT, syscall.EHOSTUNREACH, syscall.ENETUNREACH}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}
