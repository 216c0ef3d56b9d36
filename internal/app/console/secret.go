// SPDX-License-Identifier: Apache-2.0

package console

import (
	"context"
	"os"

	"golang.org/x/term"

	"lateral/internal/base/password"
)

// Interactive reports whether standard input is a terminal.
func (s *Streams) Interactive() bool {
	f, ok := s.In.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// ReadSecret reads a line of standard input as a password file is read. A terminal gets the prompt, and shows no input.
func (s *Streams) ReadSecret(ctx context.Context, prompt string) (word string, err error) {
	if s.Interactive() {
		word, err = s.readUnechoed(ctx, prompt)
	} else {
		word, err = password.Read(s.In)
	}
	if err != nil {
		return "", &Problem{Saw: "standard input: " + err.Error(), Err: err}
	}
	return word, nil
}

func (s *Streams) readUnechoed(ctx context.Context, prompt string) (string, error) {
	fd := int(s.In.(*os.File).Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	defer term.Restore(fd, state) // after Ctrl-C the read below goes on, and would leave the echo off
	s.Err.Printf("%s: ", prompt)
	defer s.Err.Printf("\n")
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(fd)
		done <- err
	}()
	select {
	case <-ctx.Done():
		return "", context.Cause(ctx)
	case err = <-done:
	}
	if err != nil {
		return "", err
	}
	return password.Parse(line)
}
