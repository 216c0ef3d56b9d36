// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"os"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
)

// This file implements the one rule for commands that can drop keys or backups, take a working host
// out of service or reduce redundancy. docs/reference/backups.md lists these commands. Each of them:
//
//  1. works out the harm that it would do, and passes that to confirm, or to confirmLoss if the
//     step cannot be undone;
//  2. saves the keys that it would drop (confirm_keys.go), or the file (confirm_file.go);
//  3. acts, and passes the commands that undo the step to printUndo.
//
// All of these messages go to standard error, because scripts parse standard output.

// A confirmation holds the flag of a destructive command.
type confirmation struct {
	Yes bool `help:"Do not ask for confirmation. Without a terminal, a step that cannot be undone needs this flag."`

	// inputIsData is true if the command reads its data from standard input, as in
	// "echo INVITATION | lateral join -". The answer then has to come from the terminal itself.
	inputIsData bool
}

// confirm prints the effects of a step that can be undone, and asks the operator whether to continue.
// It returns console.No if the operator declines. With --yes, or without a terminal, it prints the
// effects as warnings and does not ask. A step without effects needs no confirmation.
func (c *confirmation) confirm(ctx context.Context, s *console.Streams, effects ...string) error {
	_, err := c.askToConfirm(ctx, s, effects...)
	return err
}

// confirmLoss prints the effects of a step that destroys data for good. It returns console.No unless
// the operator agrees, at the terminal or with --yes. A step without effects needs no confirmation.
func (c *confirmation) confirmLoss(ctx context.Context, s *console.Streams, effects ...string) error {
	agreed, err := c.askToConfirm(ctx, s, effects...)
	if err != nil || agreed || len(effects) == 0 {
		return err
	}
	s.Err.Printf("nothing was changed; to confirm this without a terminal, add --yes\n")
	return console.No
}

// askToConfirm prints the effects of a step, and reports whether the operator has agreed to them, at the
// terminal or with --yes. It returns console.No if the operator declines.
func (c *confirmation) askToConfirm(ctx context.Context, s *console.Streams, effects ...string) (agreed bool, err error) {
	if len(effects) == 0 {
		return false, nil
	}
	s, asks, release := c.terminal(s)
	defer release()
	for _, effect := range effects {
		if !asks {
			effect = "warning: " + effect
		}
		s.Err.Printf("%s\n", console.Escape(effect))
	}
	if !asks {
		return c.Yes, nil
	}
	// An empty line, the end of the input and Ctrl-C all decline.
	answer, err := s.ReadLine(ctx, "Continue? [y/N]")
	if err == nil && isYes(answer) {
		return true, nil
	}
	s.Err.Printf("nothing was changed\n")
	return false, console.No
}

func isYes(answer string) bool { return slices.Contains([]string{"y", "yes"}, strings.ToLower(answer)) }

// terminal returns the streams on which to ask the operator, and whether a question may be asked at all.
// The caller must call release.
func (c *confirmation) terminal(s *console.Streams) (_ *console.Streams, asks bool, release func()) {
	release = func() {}
	// The question would be invisible if standard error were redirected.
	if c.Yes || !s.Err.Terminal {
		return s, false, release
	}
	if c.inputIsData {
		if terminal, err := os.Open("/dev/tty"); err == nil {
			s, release = &console.Streams{In: terminal, Out: s.Out, Err: s.Err}, func() { terminal.Close() }
		}
	}
	return s, s.Interactive(), release
}

// irreversible is the effect of a step that cannot be undone. why may be empty.
func irreversible(why string) string {
	if why == "" {
		return "This cannot be undone."
	}
	return "This cannot be undone, because " + why + "."
}

// printUndo prints how to undo the step that the command has carried out. The steps are shell
// commands that must run in order.
func printUndo(out *console.Screen, steps ...string) {
	out.Printf("to undo this: %s\n", console.Escape(strings.Join(steps, " && ")))
}

// printRollback prints how to undo a restore or an import, with the command that restores the state
// from before it. The operator may find the command hours later, so the message says what it costs.
func printRollback(out *console.Screen, command string) {
	printUndo(out, command)
	out.Printf("That command also discards all later writes to the same databases.\n")
}

// printRejoin prints how to bring back a host that has been removed from the cluster.
func printRejoin(out *console.Screen, host string) {
	out.Printf("to undo this, on %s: lateral join --again\n", console.Escape(host))
}

// commandLine returns a lateral command that addresses the same service as o does.
func commandLine(o *inspect.Selector, words ...string) string {
	if o.Service != "" {
		words = append(words, "--service", o.Service)
	}
	if o.RuntimeDir != "" {
		words = append(words, "--runtime-dir", o.RuntimeDir)
	}
	line := "lateral"
	for _, word := range words {
		line += " " + shellWord(word)
	}
	return line
}
