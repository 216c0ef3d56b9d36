// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/base/ccf"
)

// normalize translates common spellings of other programs, such as help and
// --version, into commands of lateral.
func normalize(args []string) []string {
	if len(args) == 0 {
		return args
	}
	switch args[0] {
	case "ui":
		return append([]string{"dashboard"}, args[1:]...)
	case "help":
		return append(slices.Clone(normalize(args[1:])), "--help")
	case "--version", "-version", "-V", "-v":
		return append([]string{"version"}, args[1:]...)
	}
	return args
}

// foreignSynonyms maps commands and flags of other programs, and removed flags, to Lateral's equivalents.
// An equivalent is suggested only if it is valid for the current command.
var foreignSynonyms = map[string][]string{
	"--ttl": {"--max-life"}, "--expire": {"--max-life"}, "--time": {"--duration", "--wait"}, "--timeout": {"--wait"},
	"-p": {"--port"}, "--password": {"--requirepass"}, "--pass": {"--requirepass"}, "--listen": {"--resp"}, "--socket": {"--unixsocket"}, "--name": {"--service"},
	"--state-dir": {"--dir"}, "--persist": {"--appendonly"}, "--resp-cert": {"--tls-cert-file"}, "--resp-key": {"--tls-key-file"},
	"--resp-max-clients": {"--maxclients"}, "--resp-idle": {"--timeout"}, "--resp-notify": {"--notify-keyspace-events"},
	"server": {"run"}, "shutdown": {"stop"},
	"serve": {"run"}, "hosts": {"status"}, "info": {"status"}, "health": {"status"}, "set": {"put"}, "del": {"rm"}, "delete": {"rm"}, "list": {"keys"}, "ls": {"keys"},
}

var (
	negative   = regexp.MustCompile(`^unknown flag -[\d.]`)
	unitless   = regexp.MustCompile(`^(.*?): expected duration but got "([^"]*)": time: missing unit`)
	unexpected = regexp.MustCompile(`^(unknown flag|unexpected argument) ([^ ,]+)`)
)

// usageProblem converts a command line error from kong into a Problem with a remedy.
func usageProblem(line *kong.Context, err error) error {
	command, text := "lateral", err.Error()
	// For an unknown flag or argument, cut off the rest of kong's message. A suggestion is appended
	// below.
	text = unexpected.FindString(text)
	if text == "" {
		text = err.Error()
	}
	for _, p := range line.Path {
		if p.Command != nil {
			command += " " + p.Command.Name
		}
	}
	if m := unexpected.FindStringSubmatch(text); m != nil {
		n := line.Selected()
		if m[1] == "unexpected argument" && (n == nil || len(n.Children) > 0) {
			text = "there is no command " + strings.TrimPrefix(command+" "+m[2], "lateral ")
		}
		if w := suggest(m[2], validWords(line)); w != "" {
			text += ", did you mean " + w + "?"
		}
	}
	// Replace the generic remedy for common mistakes: redis-server arguments without "run", a
	// negative number taken for a flag, and a duration without a unit.
	do := command + " --help shows usage and examples"
	if m := unexpected.FindStringSubmatch(err.Error()); m != nil && line.Selected() == nil && isServerArgument(m[2]) {
		text, do = m[2]+" needs a command", "write lateral run before it"
	}
	if negative.MatchString(text) {
		do = "write -- before an argument that begins with a dash, after all flags: lateral put 0 KEY -- -5"
	}
	if m := unitless.FindStringSubmatch(text); m != nil {
		text, do = m[1]+": "+m[2]+" has no unit", "write "+m[2]+"s for seconds, or ms, m or h"
		if inMicroseconds(line, m[1]) {
			do = "write " + m[2] + "us for microseconds, or ms"
		}
	}
	return &console.Problem{Saw: text, Do: do, Err: err}
}

// isServerArgument reports whether word looks like an argument for lateral run: a redis-server flag
// or a configuration file.
func isServerArgument(word string) bool {
	name, isFlag := strings.CutPrefix(word, "--")
	return (isFlag && redisconf.Known(name)) || strings.HasSuffix(word, ".conf") || strings.HasSuffix(word, ".ccf")
}

var microsecondDefault = regexp.MustCompile(`default \d+us\b`)

// inMicroseconds reports whether the help of a flag states its default in microseconds.
func inMicroseconds(line *kong.Context, flag string) bool {
	return slices.ContainsFunc(line.Flags(), func(f *kong.Flag) bool {
		return "--"+f.Name == flag && microsecondDefault.MatchString(f.Help)
	})
}

// validWords lists the flags and subcommands that are valid at the point where parsing failed.
func validWords(c *kong.Context) (list []string) {
	for _, f := range c.Flags() {
		if !f.Hidden {
			list = append(list, "--"+f.Name)
		}
	}
	return append(list, subcommands(cmp.Or(c.Selected(), c.Model.Node))...)
}

// suggest returns the known word that the user probably meant, or "".
func suggest(word string, known []string) string {
	for _, w := range foreignSynonyms[word] {
		for _, k := range known {
			if k == w {
				return w
			}
		}
	}
	// Compare flags only with flags, and commands only with commands.
	flag := strings.HasPrefix(word, "-")
	var alike, begin []string
	for _, k := range known {
		if name, isFlag := strings.CutPrefix(k, "--"); isFlag == flag {
			alike = append(alike, name)
			if len(word) == 2 && flag && strings.HasPrefix(name, word[1:]) {
				begin = append(begin, name)
			}
		}
	}
	near := ccf.Nearest(strings.TrimLeft(word, "-"), alike)
	// A single letter, such as -w, is taken to mean the only flag that begins with that letter.
	if len(begin) == 1 {
		near = begin[0]
	}
	if flag && near != "" {
		near = "--" + near
	}
	return near
}
