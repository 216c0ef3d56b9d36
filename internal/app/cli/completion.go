// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"lateral/internal/app/console"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/setting"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/respclient"
)

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

func (*completionCmd) Help() string {
	return `The script completes commands, flags, their values, and the names of settings,
hosts, services, databases and backups. The .deb and .rpm packages install it for all users.

Examples:

  lateral completion bash > /etc/bash_completion.d/lateral
  lateral completion zsh > "${fpath[1]}/_lateral"
  lateral completion fish > ~/.config/fish/completions/lateral.fish`
}

func (c *completionCmd) Run(_ context.Context, s *console.Streams) error {
	s.Out.Printf("%s", completionScripts[c.Shell])
	return nil
}

// completionScripts holds the completion script for each shell. A script passes the words typed so
// far to lateral complete, so no script contains a copy of the command table. Each output line of
// lateral complete is a candidate, a tab and a description; the line ":files" asks the shell to
// complete file names.
//
// A library that generates static scripts from the kong model, such as king, is not used. It would
// need a shell command in a struct tag for every value that comes from running services, such as
// region names.
var completionScripts = map[string]string{
	// bash splits --flag=value into three words, and replaces only the last one by a
	// candidate; lateral complete takes that into account.
	"bash": `# bash completion for lateral
_lateral() {
	local cur=${COMP_WORDS[COMP_CWORD]} line
	COMPREPLY=()
	[[ $cur == = ]] && cur=
	while IFS= read -r line; do
		if [[ $line == :files ]]; then
			compopt -o filenames 2>/dev/null
			while IFS= read -r line; do COMPREPLY+=("$line"); done < <(compgen -f -- "$cur")
		else
			COMPREPLY+=("${line%%$'\t'*}")
		fi
	done < <("${COMP_WORDS[0]}" complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
	[[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == --*= ]] && compopt -o nospace 2>/dev/null
	return 0
}
complete -F _lateral lateral
`,
	"zsh": `#compdef lateral
_lateral() {
	local line word
	local -a told stay
	for line in "${(@f)$("${words[1]}" complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
		word=${line%%$'\t'*}
		case $line in
		'') ;;
		:files) _files ;;
		--*=$'\t'*) stay+=("${word//:/\\:}:${line#*$'\t'}") ;;
		*) told+=("${word//:/\\:}:${line#*$'\t'}") ;;
		esac
	done
	(( ${#told} )) && _describe lateral told
	(( ${#stay} )) && _describe lateral stay -S ''
	return 0
}
if [[ $funcstack[1] == _lateral ]]; then _lateral "$@"; else compdef _lateral lateral; fi
`,
	"fish": `# fish completion for lateral
function __lateral_complete
	set -l words (commandline -opc) (commandline -ct)
	for line in ($words[1] complete -- $words[2..] 2>/dev/null)
		if test "$line" = :files
			__fish_complete_path (string replace -r '^--[^=]*=' '' -- $words[-1])
		else
			echo $line
		end
	end
end
complete -c lateral -f -a '(__lateral_complete)'
`,
}

// completeCmd is the hidden command that the completion scripts call.
type completeCmd struct {
	Words []string `arg:"" optional:""`
	inspect.Locator
}

// completionTimeout limits requests to services, because a user is waiting for the completion.
const completionTimeout = time.Second

func (c *completeCmd) Run(ctx context.Context, s *console.Streams) error {
	words := c.Words
	if len(words) == 0 {
		words = []string{""}
	}
	// Ask the services in the --runtime-dir that has been typed, if there is one.
	for i, w := range words {
		if dir, ok := strings.CutPrefix(w, "--runtime-dir="); ok {
			c.RuntimeDir = dir
		} else if w == "--runtime-dir" && i+1 < len(words) {
			c.RuntimeDir = words[i+1]
		}
	}
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	t := &partialLine{node: newParser(&commands{}).Model.Node, words: words,
		localNames: func() map[string][]string { return c.localNames(ctx) }, restorePoints: func() []string { return c.restorePoints(ctx) }}
	for _, o := range t.candidates() {
		s.Out.Printf("%s\n", o)
	}
	return nil
}

// restorePoints returns the names that lateral restore lists, or nil if they are unknown.
func (c *completeCmd) restorePoints(ctx context.Context) (names []string) {
	raw, err := (&inspect.Selector{Locator: c.Locator}).DialRESP(ctx)
	if err != nil {
		return nil
	}
	client := archiveclient.Client{Conn: respclient.New(raw, completionTimeout)}
	defer client.Conn.Close()
	entries, _, _ := client.List() // a completion cannot show an error
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

// localNames returns the names that the services of this host know, by the kinds "service",
// "database" and "host".
func (c *completeCmd) localNames(ctx context.Context) map[string][]string {
	cs, err := c.Services("")
	if err != nil {
		return nil
	}
	names := map[string][]string{}
	for _, a := range inspect.Ask(ctx, cs) {
		names["service"] = append(names["service"], a.Client.Service)
		nouns := health.NounsOf(a.Status)
		for _, r := range a.Status.Regions {
			names["database"] = append(names["database"], nouns.Name(r.Region))
		}
		if a.Status.Order != nil {
			for _, h := range a.Status.Order.Hosts {
				names["host"] = append(names["host"], nouns.Name(h.Name))
			}
		}
	}
	for kind, list := range names {
		names[kind] = slices.Compact(slices.Sorted(slices.Values(list)))
	}
	return names
}

// formatCandidate formats a candidate and its description as one line for the completion scripts.
func formatCandidate(word, meaning string) string {
	return fmt.Sprintf("%s\t%s", word, strings.ReplaceAll(meaning, "\n", " "))
}

// A partialLine is a command line that is being completed. words holds the words after the program
// name. The last word, which may be empty, is the word to complete.
type partialLine struct {
	node          *kong.Node // the command parsed so far
	words         []string
	localNames    func() map[string][]string
	restorePoints func() []string

	flag *kong.Flag // flag whose value comes next, or nil
	args int        // positional arguments seen so far
}

// candidates returns the possible completions of the last word, in the format described at
// completionScripts.
func (t *partialLine) candidates() []string {
	last := t.words[len(t.words)-1]
	// Parse the finished words to find out which command, flag or argument the last word belongs
	// to.
	for _, w := range t.words[:len(t.words)-1] {
		if !t.consumeWord(w) {
			return nil
		}
	}
	name, value, assigned := strings.Cut(last, "=")
	switch {
	case t.flag != nil:
		return t.valueCandidates(t.flag.Value, "", strings.TrimPrefix(last, "=")) // bash passes "=" as a separate word
	case strings.HasPrefix(last, "--") && assigned:
		if f := t.findFlag(name); f != nil && !f.IsBool() {
			return t.valueCandidates(f.Value, name+"=", value)
		}
		return nil
	case strings.HasPrefix(last, "-"):
		return t.flagCandidates(last)
	case len(t.node.Children) > 0:
		return t.commandCandidates(last)
	case len(t.node.Positional) == 0:
		return nil
	}
	// Beyond the last positional argument there are candidates only if that argument can be
	// repeated.
	i := min(t.args, len(t.node.Positional)-1)
	if p := t.node.Positional[i]; i == t.args || p.IsCumulative() {
		return t.valueCandidates(p, "", last)
	}
	return nil
}

// consumeWord advances the parse state past a finished word, and reports whether the word is valid.
func (t *partialLine) consumeWord(w string) bool {
	switch {
	case t.flag != nil:
		// bash passes the "=" of --flag=value as a separate word, and the value is then still to
		// come.
		if w != "=" {
			t.flag = nil
		}
	case strings.HasPrefix(w, "-") && w != "-":
		name, _, assigned := strings.Cut(w, "=")
		f := t.findFlag(name)
		if f == nil {
			return false
		}
		if !assigned && !f.IsBool() {
			t.flag = f
		}
	case len(t.node.Children) > 0:
		for _, c := range t.node.Children {
			if c.Name == w {
				t.node = c
				return true
			}
		}
		return false
	default:
		t.args++
	}
	return true
}

// availableFlags returns the flags of the current command and of its parents.
func (t *partialLine) availableFlags() (out []*kong.Flag) {
	for _, group := range t.node.AllFlags(true) {
		out = append(out, group...)
	}
	return out
}

func (t *partialLine) findFlag(name string) *kong.Flag {
	for _, f := range t.availableFlags() {
		if "--"+f.Name == name || f.Short != 0 && "-"+string(f.Short) == name {
			return f
		}
	}
	return nil
}

// flagCandidates returns the flags that begin with the typed prefix, except for flags that were
// already given and cannot be repeated.
func (t *partialLine) flagCandidates(prefix string) (out []string) {
	for _, f := range t.availableFlags() {
		name := "--" + f.Name
		given := slices.ContainsFunc(t.words[:len(t.words)-1], func(w string) bool { return w == name || strings.HasPrefix(w, name+"=") })
		if given && !f.IsCumulative() || !strings.HasPrefix(name, prefix) {
			continue
		}
		if !f.IsBool() {
			name += "="
		}
		out = append(out, formatCandidate(name, f.Help))
	}
	return out
}

func (t *partialLine) commandCandidates(start string) (out []string) {
	for _, c := range t.node.Children {
		if !c.Hidden && strings.HasPrefix(c.Name, start) {
			out = append(out, formatCandidate(c.Name, c.Help))
		}
	}
	return out
}

// valueCandidates returns the known values of a flag or argument that begin with the typed prefix:
// enum values, file names, services, regions, hosts, backups or settings. flagPart, such as "--log=", is prepended to each
// candidate.
func (t *partialLine) valueCandidates(v *kong.Value, flagPart, prefix string) (out []string) {
	var list []string
	kind := v.Name
	if v.Flag != nil && (v.Flag.PlaceHolder == "FILE" || v.Flag.PlaceHolder == "DIR") {
		kind = "file"
	}
	switch {
	case v.Enum != "":
		list = v.EnumSlice()
	case kind == "file":
		return []string{":files"}
	// Existing service names are not offered for lateral run, because a new service needs a new
	// name.
	case kind == "service" && v.Flag.PlaceHolder == "NAME" && t.node.Name != "run":
		list = t.localNames()[kind]
	case kind == "region", kind == "database":
		list = t.localNames()["database"]
	case kind == "host" && v.Flag == nil:
		list = t.localNames()[kind]
	case kind == "name" && t.node.Name == "restore":
		list, out = t.restorePoints(), []string{":files"}
	case kind == "name" && t.node.Parent.Name == "config":
		for _, s := range setting.All() {
			if !s.PerDatabase() {
				list = append(list, s.Name)
			}
		}
	}
	for _, w := range list {
		if w != "" && strings.HasPrefix(w, prefix) {
			out = append(out, formatCandidate(flagPart+w, ""))
		}
	}
	return out
}
