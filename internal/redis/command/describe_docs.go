// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"slices"
	"strings"

	"lateral/internal/redis/wire"
)

// This file implements COMMAND DOCS, from which redis-cli and other consoles build their help and
// hints.

// docGroups maps an ACL category to Redis's documentation group, where the two names differ.
var docGroups = map[string]string{"keyspace": "generic", "sortedset": "sorted-set", "transaction": "transactions", "": "server"}

func writeDocs(w *wire.Writer, commands []*Command) {
	w.Map(len(commands))
	for _, cmd := range commands {
		w.Bulk(cmd.lowerName)
		writeDoc(w, cmd)
	}
}

func writeDoc(w *wire.Writer, cmd *Command) {
	container := cmd.Has(Container)
	if container || cmd.Usage != "" {
		w.Map(3)
	} else {
		w.Map(2)
	}
	w.Bulk("summary")
	w.Bulk(cmd.Summary)
	w.Bulk("group")
	w.Bulk(cmp.Or(docGroups[cmd.Category], cmd.Category))
	switch {
	case container:
		w.Bulk("subcommands")
		writeDocs(w, cmd.subcommands())
	case cmd.Usage != "":
		w.Bulk("arguments")
		writeArguments(w, parseUsage(cmd.Usage))
	}
}

// A usageArgument is one argument in the reply of COMMAND DOCS, parsed from Command.Usage.
type usageArgument struct {
	name, kind         string
	token              string          // the literal keyword, if kind is "pure-token"
	parts              []usageArgument // the nested arguments, if kind is "block" or "oneof"
	optional, multiple bool
}

// parseUsage parses a Command.Usage string. Brackets mark an optional part, and "…" means that the
// part may be repeated. Inside brackets a bar separates whole alternatives, as in "[EX s|PX ms]".
// Outside brackets it separates alternatives for a single word.
func parseUsage(usage string) []usageArgument {
	words := strings.Fields(strings.NewReplacer("[", " [ ", "]", " ] ").Replace(usage))
	parts, _ := parseSequence(words, false)
	return parts
}

// parseSequence parses words up to the next unmatched closing bracket, and returns the words after
// that bracket. enclosed is true if the sequence is inside brackets.
func parseSequence(words []string, enclosed bool) (parts []usageArgument, rest []string) {
	var choices []usageArgument // the alternatives that a bar has already ended
	repeated := false
	for len(words) > 0 && words[0] != "]" {
		word := words[0]
		words = words[1:]
		switch {
		case word == "[":
			var inner []usageArgument
			inner, words = parseSequence(words, true)
			parts = append(parts, inner...)
		case word == "…":
			repeated = true
		case !enclosed:
			parts = append(parts, joinArguments("oneof", wordArguments(word)))
		default:
			// Inside brackets, each bar ends the current alternative and starts the next.
			for i, a := range wordArguments(word) {
				if i > 0 {
					choices = append(choices, joinArguments("block", parts))
					parts = nil
				}
				parts = append(parts, a)
			}
		}
	}
	rest = words[min(len(words), 1):]
	if !enclosed || len(parts) == 0 {
		return parts, rest
	}
	// The contents of the brackets become a single optional argument.
	whole := joinArguments("oneof", append(choices, joinArguments("block", parts)))
	whole.optional, whole.multiple = true, repeated
	return []usageArgument{whole}, rest
}

// wordArguments splits a word at its bars, and returns one argument per alternative. An upper-case
// alternative is a keyword.
func wordArguments(word string) (choices []usageArgument) {
	for choice := range strings.SplitSeq(word, "|") {
		a := usageArgument{name: strings.ToLower(choice), kind: "string"}
		switch {
		case strings.ToUpper(choice) == choice:
			a.kind, a.token = "pure-token", choice
		case slices.Contains([]string{"key", "source", "destination"}, choice):
			a.kind = "key"
		}
		choices = append(choices, a)
	}
	return choices
}

// joinArguments combines parts into one argument of the given kind. A single part is returned as it
// is. parts must not be empty.
func joinArguments(kind string, parts []usageArgument) usageArgument {
	if len(parts) == 1 {
		return parts[0]
	}
	return usageArgument{name: parts[0].name + "-" + kind, kind: kind, parts: parts}
}

func writeArguments(w *wire.Writer, arguments []usageArgument) {
	w.Array(len(arguments))
	for _, a := range arguments {
		flags := applicableNames([]trait{{"optional", a.optional}, {"multiple", a.multiple}})
		fields := applicableNames([]trait{{"token", a.token != ""}, {"flags", flags != nil}, {"arguments", a.parts != nil}})
		w.Map(2 + len(fields))
		w.Bulk("name")
		w.Bulk(a.name)
		w.Bulk("type")
		w.Bulk(a.kind)
		for _, field := range fields {
			w.Bulk(field)
			switch field {
			case "token":
				w.Bulk(a.token)
			case "flags":
				writeWords(w, "", flags)
			default:
				writeArguments(w, a.parts)
			}
		}
	}
}
