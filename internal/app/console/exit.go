// SPDX-License-Identifier: Apache-2.0

package console

import (
	"errors"
	"fmt"
	"io"
)

// Streams holds the standard input, output and error of a command.
type Streams struct {
	In       io.Reader
	Out, Err *Screen
}

// Finish prints the error that a command returned, if any, and returns the exit status for the
// process. An ExitStatus error is not printed.
func (s *Streams) Finish(err error) int {
	if err == nil {
		return 0
	}
	if a := ExitStatus(0); errors.As(err, &a) {
		return int(a)
	}
	s.Err.Problem(err)
	return 2
}

// An ExitStatus is an error that only sets the exit status. A command returns it after it has
// printed its own output.
type ExitStatus int

func (a ExitStatus) Error() string { return fmt.Sprintf("exit status %d", int(a)) }

// No is the exit status of a command that ran correctly but has a negative result, such as an
// incomplete mesh or a missing key.
const No ExitStatus = 1

// Exit returns status as an ExitStatus error, or nil if status is 0.
func Exit(status int) error {
	if status == 0 {
		return nil
	}
	return ExitStatus(status)
}

// NoUnless returns nil if its argument is true, and otherwise the exit status No.
func NoUnless(yes bool) error {
	if yes {
		return nil
	}
	return No
}
