// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
)

type referenceCmd struct {
	JSON     bool `name:"json" xor:"form" help:"Print JSON."`
	Markdown bool `xor:"form" help:"Print the Markdown tables of docs/jcs/configuration.md."`
}

func (*referenceCmd) Help() string {
	return `Prints every key with its default and meaning, as a valid cache.ccf.

Examples:

  lateral config reference
  lateral config reference > cache.ccf
  lateral config reference --markdown > docs/jcs/configuration.md
  lateral config reference --json | jq '.[] | select(.own).key'`
}

func (c *referenceCmd) Run(_ context.Context, s *console.Streams) error {
	if c.JSON {
		return s.Out.JSON(ccf.Reference())
	}
	if c.Markdown {
		s.Out.Printf("%s", referenceMarkdown(ccf.Reference()))
		return nil
	}
	return ccf.WriteReference(s.Out)
}

//go:embed config_reference.txt
var referenceHeader string

// referenceMarkdown renders the reference of configuration keys as the page
// docs/jcs/configuration.md.
func referenceMarkdown(list []ccf.KeyDoc) string {
	var scopes []string
	used, ignored := map[string][]ccf.KeyDoc{}, map[string][]string{}
	// Group the keys by scope, and separate the supported keys from the ignored keys.
	for _, k := range list {
		// Both disk caches use the same key prefix, so they share a table.
		if k.Scope == "Indexed disk" || k.Scope == "Block disk" {
			k.Scope = "Disk"
		}
		if !slices.Contains(scopes, k.Scope) {
			scopes = append(scopes, k.Scope)
		}
		listed := func(other ccf.KeyDoc) bool { return other.Key == k.Key }
		switch {
		case slices.ContainsFunc(used[k.Scope], listed):
		case k.Status == "honoured":
			used[k.Scope] = append(used[k.Scope], k)
		default:
			ignored[k.Scope] = append(ignored[k.Scope], "`"+k.Name+"`")
		}
	}
	var b strings.Builder
	b.WriteString(referenceHeader)
	// Write a table for each scope with supported keys. The ignored keys of those scopes are listed
	// together at the end.
	var names []string
	for _, scope := range scopes {
		if len(used[scope]) > 0 {
			writeKeys(&b, used[scope])
			names = append(names, ignored[scope]...)
		}
	}
	slices.Sort(names)
	fmt.Fprintf(&b, "\n## Accepted and ignored\n\nLateral ignores all keys of thread and scheduler pools, of the file and JDBC disk caches, and of JCS's remote cache and its server. It also ignores %s.\n\n"+
		"`lateral config reference` lists each of these keys with the reason. With `--markdown`, it generates this page.\n", strings.Join(slices.Compact(names), ", "))
	return b.String()
}

// writeKeys writes the heading and the Markdown table for the keys of one scope.
func writeKeys(b *strings.Builder, keys []ccf.KeyDoc) {
	fmt.Fprintf(b, "\n## %s\n\n", keys[0].Scope)
	prefix := strings.TrimSuffix(keys[0].Key, keys[0].Name)
	if rest, ok := strings.CutPrefix(prefix, "jcs.default"); ok {
		prefix += "` or `jcs.region.NAME" + rest
	}
	if prefix != "" {
		fmt.Fprintf(b, "Prefix: `%s`\n\n", prefix)
	}
	b.WriteString("| key | default | meaning |\n|---|---|---|\n")
	for _, k := range keys {
		name := "`" + k.Name + "`"
		if k.Own {
			name = "**" + name + "**"
		}
		fmt.Fprintf(b, "| %s | %s | %s |\n", name, k.Default, cellText(describeKey(k)))
	}
}

// describeKey returns the description of a key, followed by its allowed values and its names in
// other JCS generations.
func describeKey(k ccf.KeyDoc) string {
	text := k.Doc
	if len(k.Words) > 0 && !strings.Contains(text, k.Words[0]) {
		text += " One of " + strings.Join(k.Words, ", ") + "."
	}
	for _, sp := range k.Spelled {
		if sp.Name != k.Name {
			text += fmt.Sprintf(" JCS %s: `%s`.", strings.Join(sp.Generations, ", "), sp.Name)
		}
	}
	return text
}

// cellText escapes a text for a cell of a Markdown table.
func cellText(s string) string {
	return strings.NewReplacer("|", `\|`, "\n", " ", "<", "&lt;").Replace(s)
}
