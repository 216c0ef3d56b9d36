// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"lateral/internal/redis/command"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// tokensOf returns the keywords that may occur in the arguments.
func tokensOf(arguments []argumentDoc) (tokens []string) {
	for _, a := range arguments {
		if a.Token != "" {
			tokens = append(tokens, a.Token)
		}
		tokens = append(tokens, tokensOf(a.Arguments)...)
	}
	return tokens
}

// formsWith returns the ways to write the arguments with the given keyword, and with at most one
// optional argument that does not contain it. The shortest forms come first.
func formsWith(name string, arguments []argumentDoc, token string) (forms []string) {
	isExtra := func(a argumentDoc) bool {
		return slices.Contains(a.Flags, "optional") && !slices.Contains(tokensOf([]argumentDoc{a}), token)
	}
	for kept := range arguments {
		var some []argumentDoc
		for i, a := range arguments {
			if i == kept || !isExtra(a) {
				some = append(some, a)
			}
		}
		forms = append(forms, allForms(name, some)...)
	}
	forms = slices.DeleteFunc(append(forms, furtherForms[name]...), func(form string) bool { return !slices.Contains(strings.Fields(form), token) })
	slices.SortStableFunc(forms, func(a, b string) int { return len(strings.Fields(a)) - len(strings.Fields(b)) })
	return forms
}

// optionForms has the arguments for options that need other values than argumentDoc.value gives.
var optionForms = map[string]string{
	"copy DB":                  "k j DB 0",
	"failover TO":              "TO host x", // There is no replica, so only the error for the port can be equal.
	"failover TIMEOUT":         "TIMEOUT 0", // A real failover could miss a short timeout.
	"geosearch BYPOLYGON":      "k BYPOLYGON 3 0 0 0 2 2 2",
	"geosearchstore BYPOLYGON": "j k BYPOLYGON 3 0 0 0 2 2 2",
}

// optionsNotAudited maps the commands whose options are not sent to the reason.
var optionsNotAudited = map[string]string{
	"migrate":      "it needs a second server, and has tests of its own",
	"client|reply": "it has no reply",
}

// isListed reports whether the manual's table of refusals has a subcommand or option of a command.
func isListed(name, word string) bool {
	return slices.ContainsFunc(command.OptionRefusals, func(r command.OptionRefusal) bool {
		return slices.Contains(strings.Fields(r.Commands), name) && slices.Contains(strings.Fields(r.Words), strings.ToLower(word))
	})
}

func hasHint(reply string) bool { return strings.Contains(reply, "(lateral: ") }

// An optionAudit sends the same requests to another server and to Lateral.
type optionAudit struct {
	t      *testing.T
	theirs *redistest.Server
	ours   *site
}

// errorOf returns the error of a request on fresh data, or "". It closes the connection, because some
// requests change its state.
func errorOf(c *respconn.Conn, doc commandDoc, request string) string {
	defer c.Close()
	return refusalOf(c, auditData[doc.Group], strings.Fields(request))
}

// checkSubcommand checks a name such as client|kill, and reports whether Lateral has the subcommand.
func (a optionAudit) checkSubcommand(name string, doc commandDoc) (served bool) {
	parent, sub, _ := strings.Cut(name, "|")
	reply := errorOf(a.ours.client(0, "0"), doc, parent+" "+sub)
	served = !strings.Contains(reply, "unknown subcommand") && !hasHint(reply)
	if served == isListed(parent, sub) || (!served && !hasHint(reply)) {
		a.t.Errorf("%s %s = %q, want it either served, or listed and refused with a hint", parent, sub, reply)
	}
	return served
}

// checkOption tries requests with an option until a reply shows that Lateral knows the option.
func (a optionAudit) checkOption(name string, doc commandDoc, token string) {
	forms := formsWith(name, doc.Arguments, token)
	if form := optionForms[name+" "+token]; form != "" {
		forms = []string{form}
	}
	for _, form := range forms {
		request := strings.Replace(name, "|", " ", 1) + " " + form
		theirs, ours := errorOf(respconn.Dial(a.t, a.theirs.Addr()), doc, request), errorOf(a.ours.client(0, "0"), doc, request)
		// An equal error, other than a syntax error, concerns only the made-up values.
		known := ours == "" || hasHint(ours) || (ours == theirs && !strings.Contains(ours, "syntax error"))
		listed := slices.ContainsFunc(strings.Fields(form), func(word string) bool { return isListed(name, word) })
		if known && hasHint(ours) != listed {
			a.t.Errorf("%s = %q, want a hint exactly if one of its options is listed as refused", request, ours)
		}
		if known && (!listed || isListed(name, token) || theirs == "") { // Otherwise the hint may be for another option.
			return
		}
		if theirs == "" {
			break
		}
	}
	a.t.Errorf("%s with %s is neither accepted nor refused with a hint", name, token)
}

// Each subcommand and option in the COMMAND DOCS of Redis 8 and Valkey 9 is either accepted, or
// refused with a hint and listed in the manual. TestEveryCommandIsServedOrExplained covers the
// commands that Lateral lacks altogether.
func TestEveryOptionIsServedOrExplained(t *testing.T) {
	served := map[string]bool{}
	for _, row := range resp.Rows() {
		served[strings.ToLower(row.Name)] = true
	}
	for _, newer := range []redistest.Newer{redistest.Redis8, redistest.Valkey9} {
		audit := optionAudit{t, newer.Start(t), orderedSite(t)}
		docs := commandDocs(t, audit.theirs)
		maps.DeleteFunc(docs, func(name string, _ commandDoc) bool { return !served[name] })
		for _, doc := range slices.Collect(maps.Values(docs)) {
			maps.Copy(docs, doc.Subcommands)
		}
		options := 0
		for _, name := range slices.Sorted(maps.Keys(docs)) {
			refused := strings.Contains(name, "|") && !audit.checkSubcommand(name, docs[name])
			if refused || optionsNotAudited[name] != "" {
				continue
			}
			for _, token := range tokensOf(docs[name].Arguments) {
				audit.checkOption(name, docs[name], token)
				options++
			}
		}
		if options < 400 {
			t.Errorf("%d options of %s were audited, want at least 400", options, newer)
		}
	}
}
