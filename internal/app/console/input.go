// SPDX-License-Identifier: Apache-2.0

package console

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/term"

	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/secret"
)

// Interactive reports whether standard input is a terminal.
func (s *Streams) Interactive() bool {
	f, ok := s.In.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// ReadSecret reads one line from standard input, with the surrounding white space removed. On a
// terminal it prints the prompt, and does not echo the input.
func (s *Streams) ReadSecret(ctx context.Context, prompt string) (word string, err error) {
	if s.Interactive() {
		word, err = s.readWithoutEcho(ctx, prompt)
	} else {
		word, err = secret.ReadPasswordText(s.In)
	}
	if err != nil {
		return "", &Problem{Saw: "standard input: " + err.Error(), Err: err}
	}
	return word, nil
}

func (s *Streams) readWithoutEcho(ctx context.Context, prompt string) (string, error) {
	fd := int(s.In.(*os.File).Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	// Restore the terminal here too. After Ctrl-C, ReadPassword is still blocked and would leave
	// the echo off.
	defer term.Restore(fd, state)
	defer s.Err.Printf("\n")
	return s.ask(ctx, prompt, func() ([]byte, error) { return term.ReadPassword(fd) })
}

// ReadLine prints the prompt, and reads one line from the terminal.
func (s *Streams) ReadLine(ctx context.Context, prompt string) (string, error) {
	return s.ask(ctx, prompt, func() ([]byte, error) { return bufio.NewReader(s.In).ReadBytes('\n') })
}

// ask prints the prompt, and returns the line that the callback reads. A terminal read cannot be
// interrupted, so it runs in a goroutine that is abandoned if ctx is cancelled.
func (s *Streams) ask(ctx context.Context, prompt string, read func() ([]byte, error)) (string, error) {
	s.Err.Printf("%s: ", prompt)
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = read()
		done <- err
	}()
	select {
	case <-ctx.Done():
		return "", context.Cause(ctx)
	case err := <-done:
		if errors.Is(err, io.EOF) || (err == nil && textfmt.Trim(string(line)) == "") {
			return "", errors.New("nothing was entered")
		}
		if err != nil {
			return "", err
		}
	}
	return secret.ParsePasswordText(line)
}
