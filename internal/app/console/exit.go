// SPDX-License-Identifier: Apache-2.0

package console

import (
	"errors"
	"fmt"
	"io"
)

// Streams are the standard input and outputs of a command.
type Streams struct {
	In       io.Reader
	Out, Err *Screen
}

// Finish prints the error with which a command ended, if there is one, and
// returns the exit status.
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

// An ExitStatus is an error that only sets the exit status: the command has
// printed all there is to say.
type ExitStatus int

func (a ExitStatus) Error() string { return fmt.Sprintf("exit status %d", int(a)) }

// No is the exit status of a command that was carried out and whose answer is
// no: a mesh is incomplete, a key is missing.
const No ExitStatus = 1

// Exit returns an exit status as an error; nil for 0.
func Exit(status int) error {
	if status == 0 {
		return nil
	}
	return ExitStatus(status)
}

// NoUnless returns nil for the answer yes, and otherwise No.
func NoUnless(yes bool) error {
	if yes {
		return nil
	}
	return No
}
