// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A script inherits the terminal from which it was started, so the standard streams do not show
// whether a person has typed a command. This file finds that out from the command's ancestors.

// A callerKind says what has started this command.
type callerKind int

const (
	callerUnknown callerKind = iota // there is no /proc, or it hides the ancestors
	calledAtPrompt
	calledByScript
)

var (
	// wrapperPrograms run one command on behalf of their own caller. Programs that replace themselves
	// with the command, such as env and nice, need no entry.
	wrapperPrograms = strings.Fields("sudo sudo-rs doas su runuser time timeout flock nsenter unshare strace go")
	shellPrograms   = strings.Fields("sh ash dash bash ksh mksh zsh csh tcsh fish")
)

// findCaller classifies the nearest ancestor of this process that is not a wrapper.
func findCaller() callerKind {
	child, err := readAncestor(os.Getpid())
	for err == nil {
		if child.parent == 0 { // the parent is outside the container, as with docker exec
			return calledAtPrompt
		}
		var parent ancestor
		parent, err = readAncestor(child.parent)
		if err == nil && !parent.isWrapper() {
			return parent.kindFor(child)
		}
		child = parent
	}
	return callerUnknown
}

// An ancestor is this process, or one of the processes that have led to it.
type ancestor struct {
	program         string // without its directory
	args            []string
	parent          int
	group           int // the process group
	foregroundGroup int // of the controlling terminal
	readsTerminal   bool
}

func readAncestor(pid int) (a ancestor, err error) {
	dir := fmt.Sprintf("/proc/%d/", pid)
	stat, err := os.ReadFile(dir + "stat")
	if err != nil {
		return a, err
	}
	line, err := os.ReadFile(dir + "cmdline")
	if err != nil {
		return a, err
	}
	words := strings.Split(strings.TrimRight(string(line), "\x00"), "\x00")
	a.program, a.args = strings.TrimPrefix(filepath.Base(words[0]), "-"), words[1:] // a login shell is called -bash
	input, _ := os.Readlink(dir + "fd/0")                                           // fails for another user's process
	a.readsTerminal = strings.HasPrefix(input, "/dev/pts/") || strings.HasPrefix(input, "/dev/tty") || input == "/dev/console"
	// The fields follow the process's name, which is in parentheses and may contain any character.
	fields := stat[strings.LastIndexByte(string(stat), ')')+1:]
	var state, session, terminal string
	_, err = fmt.Sscan(string(fields), &state, &a.parent, &a.group, &session, &terminal, &a.foregroundGroup)
	return a, err
}

func (a ancestor) isShell() bool { return slices.Contains(shellPrograms, a.program) }

// isWrapper reports whether the process only runs one command for its own caller. That includes
// "sh -c COMMAND", which su and ssh use.
func (a ancestor) isWrapper() bool {
	if a.isShell() {
		i := slices.Index(a.args, "-c")
		return i >= 0 && i == a.firstOperand()-1 && !strings.ContainsAny(a.args[i+1], ";&|\n")
	}
	return slices.Contains(wrapperPrograms, a.program)
}

// firstOperand returns the index of the first argument that is not an option, or -1.
func (a ancestor) firstOperand() int {
	return slices.IndexFunc(a.args, func(arg string) bool { return !strings.HasPrefix(arg, "-") })
}

// kindFor reports in which role the process has started its child.
func (a ancestor) kindFor(child ancestor) callerKind {
	switch {
	case a.isShell() && a.firstOperand() == 0: // sh FILE
		return calledByScript
	case a.isShell() && a.firstOperand() < 0 && a.readsTerminal: // also a subshell, as in $(lateral …)
		return calledAtPrompt
	// Any interactive shell gives each command a new process group, and so do sshd and tmux. Programs
	// such as make and python leave the command in their own group.
	case child.group == a.group:
		return calledByScript
	// timeout creates a group itself, but only a prompt moves that group to the foreground.
	case child.program == "timeout" && child.group != child.foregroundGroup:
		return calledByScript
	}
	return calledAtPrompt
}
