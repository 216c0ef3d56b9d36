// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"lateral/internal/app/redisconf"
)

// Inline code in the manual often shows a partial command, such as `lateral put --tag` or `lateral config check|show`.
// These tests therefore check only that the command exists and has the flags shown.

// A span is a piece of inline code in a Markdown page.
type span struct {
	page string
	line int
	text string
}

var code = regexp.MustCompile("``([^`].*?)``|`([^`]+)`")

// spans returns a page's inline code, skipping fenced blocks and HTML comments.
func spans(page, text string) (list []span) {
	fenced, hidden := false, false
	for i, line := range strings.Split(text, "\n") {
		switch {
		case strings.HasPrefix(line, "```"):
			fenced = !fenced
		case fenced:
		case hidden, strings.HasPrefix(line, "<!--"):
			hidden = !strings.Contains(line, "-->")
		default:
			for _, m := range code.FindAllStringSubmatch(line, -1) {
				list = append(list, span{page, i + 1, strings.ReplaceAll(m[1]+m[2], `\|`, "|")})
			}
		}
	}
	return list
}

// checkSnippet returns an error if the inline code mentions a lateral command or flag that does not exist.
func (s span) checkSnippet(app *kong.Node) error {
	words := strings.Fields(s.text)
	if strings.HasPrefix(s.text, "--") && !foreign[flagOf(words[0])] {
		if !anyHas(app, flagOf(words[0])) {
			return fmt.Errorf("no command has %s", words[0])
		}
		return nil
	}
	if len(words) < 2 || words[0] != "lateral" {
		return nil
	}
	if words[1] == "help" {
		return s.call(app, slices.DeleteFunc(words[2:], func(w string) bool { return w == "--all" }))
	}
	if !strings.Contains(words[1], "|") {
		return s.call(app, words[1:])
	}
	for name := range strings.SplitSeq(words[1], "|") {
		if err := s.call(app, append([]string{name}, words[2:]...)); err != nil {
			return err
		}
	}
	return nil
}

// foreign lists flags that the manual mentions but that belong to other programs.
var foreign = map[string]bool{"--pipe": true, "--scan": true, "--bigkeys": true, "--set": true,
	"--standalone": true, "--webroot": true} // of redis-cli, helm and certbot

// call checks that words start with an existing subcommand of node, and use only that subcommand's flags.
func (s span) call(node *kong.Node, words []string) error {
	path := "lateral"
	if len(words) > 0 && (words[0] == "COMMAND" || words[0] == "…") { // a placeholder for any command
		for _, w := range words[1:] {
			if !anyHas(node, flagOf(w)) {
				return fmt.Errorf("no command has %s", w)
			}
		}
		return nil
	}
	for len(words) > 0 && !strings.HasPrefix(words[0], "-") {
		next := child(node, words[0])
		if next == nil && strings.Contains(words[0], "|") {
			for name := range strings.SplitSeq(words[0], "|") {
				if child(node, name) == nil {
					return fmt.Errorf("%s has no command %q", path, name)
				}
			}
			return nil
		}
		if next == nil {
			break
		}
		node, path, words = next, path+" "+words[0], words[1:]
	}
	if len(node.Children) > 0 && len(words) > 0 && !strings.HasPrefix(words[0], "-") {
		return fmt.Errorf("%s has no command %q", path, words[0])
	}
	for _, w := range words {
		if w == "-" { // standard input
			continue
		}
		if w == "--" {
			break
		}
		for f := range strings.SplitSeq(w, "|") {
			if f = strings.Trim(f, "[]"); strings.HasPrefix(f, "-") && !has(node, flagOf(f)) {
				return fmt.Errorf("%s has no flag %s", path, flagOf(f))
			}
		}
	}
	return nil
}

func flagOf(word string) string {
	name, _, _ := strings.Cut(word, "=")
	return strings.TrimRight(name, ".,;:")
}

func child(node *kong.Node, name string) *kong.Node {
	for _, c := range node.Children {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// has reports whether a command takes a flag, long or short.
func has(node *kong.Node, flag string) bool {
	if name, long := strings.CutPrefix(flag, "--"); long && node.Name == "run" && redisconf.Known(name) {
		return true
	}
	for _, group := range node.AllFlags(false) {
		for _, f := range group {
			if "--"+f.Name == flag || f.Short != 0 && "-"+string(f.Short) == flag {
				return true
			}
		}
	}
	return false
}

func anyHas(node *kong.Node, flag string) bool {
	if has(node, flag) {
		return true
	}
	for _, c := range node.Children {
		if anyHas(c, flag) {
			return true
		}
	}
	return false
}

// Every lateral command and flag in the manual's inline code must exist.
func TestInline(t *testing.T) {
	parser, err := kong.New(new(commands), kong.Name("lateral"))
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for _, page := range pages() {
		text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(page)))
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range spans(page, string(text)) {
			if strings.HasPrefix(s.text, "lateral ") || strings.HasPrefix(s.text, "--") {
				seen++
			}
			if err := s.checkSnippet(parser.Model.Node); err != nil {
				t.Errorf("%s:%d: `%s`: %v", s.page, s.line, s.text, err)
			}
		}
	}
	if seen < 100 {
		t.Errorf("found %d inline commands and flags, want at least 100", seen)
	}
}

// The inline code checker rejects unknown commands and flags.
func TestInlineCheckerRejectsMistakes(t *testing.T) {
	parser, err := kong.New(new(commands), kong.Name("lateral"))
	if err != nil {
		t.Fatal(err)
	}
	for text, good := range map[string]bool{
		"lateral mesh": true, "lateral mesh --wait 10s": true, "lateral config check|show|reference": true, "lateral put --tag": true, "lateral why REGION KEY": true,
		"lateral top -n 3": true, "lateral --help": true, "lateral run --help": true, "--ready-nodes 2": true, "lateral/cache": true, "lateral mesh|stats": true,
		"lateral COMMAND --json": true, "lateral … --jason": false,
		"lateral mush": false, "lateral mesh --wate": false, "lateral config chek": false, "lateral config check|shaw": false, "lateral put --tree": false, "--ready-node": false, "lateral mesh|stat": false,
	} {
		list := spans("page", "A line with `"+text+"` in it.\n```sh\n`lateral no`\n```\n<!--\n`lateral no`\n-->\n")
		if len(list) != 1 || (list[0].checkSnippet(parser.Model.Node) == nil) != good {
			t.Errorf("%s: want %v, got %v", text, good, list)
		}
	}
}
