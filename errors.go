// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
)

// A PanicError reports that a loader passed to GetOrLoad has panicked. The caller that supplied the
// loader panics with this error. Other callers that were waiting for the same key receive it as an
// ordinary error.
type PanicError struct {
	// Value is the argument of panic, or nil if the loader called runtime.Goexit.
	Value any
	Stack []byte
}

// Error returns the panic value and the stack trace.
func (p *PanicError) Error() string {
	if p.Value == nil {
		return "the loader exited its goroutine"
	}
	return fmt.Sprintf("the loader panicked: %v\n\n%s", p.Value, p.Stack)
}

// ErrOutcomeUnknown means that a change to the data source may or may not have taken effect. A
// function passed to [Region.Update] can wrap it to have the key invalidated despite the error.
var ErrOutcomeUnknown = errors.New("outcome unknown")

// outcomeUnknown reports whether a change to the data source may have taken effect although it
// failed with err.
func outcomeUnknown(err error) bool {
	var ne net.Error
	for _, e := range []error{ErrOutcomeUnknown, context.Canceled, context.DeadlineExceeded, io.EOF, io.ErrUnexpectedEOF, net.ErrClosed} {
		if errors.Is(err, e) {
			return true
		}
	}
	return errors.As(err, &ne)
}
