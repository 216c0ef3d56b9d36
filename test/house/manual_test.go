// SPDX-License-Identifier: Apache-2.0

package house

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// readPages returns the text of the files that match, by their paths.
func readPages(t *testing.T, patterns ...string) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for _, pattern := range patterns {
		paths, err := filepath.Glob(pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("no page matches %s: %v", pattern, err)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			pages[path] = string(text)
		}
	}
	return pages
}

// ccfKeys returns a pattern for the keys in the configuration reference.
// A single-word key, such as Mode, matches only in backticks or before an equals sign.
func ccfKeys(t *testing.T) *regexp.Regexp {
	t.Helper()
	const page = "docs/jcs/configuration.md"
	var forms []string
	for _, m := range regexp.MustCompile("(?m)^\\| \\**`([A-Z](\\w+))`").FindAllStringSubmatch(readPages(t, page)[page], -1) {
		key, rest := m[1], m[2]
		if rest == strings.ToLower(rest) {
			forms = append(forms, "`"+key+"`", `\b`+key+"=")
		} else {
			forms = append(forms, `\b`+key+`\b`)
		}
	}
	if len(forms) < 100 {
		t.Fatalf("only %d keys were found in %s", len(forms), page)
	}
	return regexp.MustCompile(strings.Join(forms, "|"))
}

// The guide avoids JCS terms and ccf keys, which Redis users do not need.
func TestGuide(t *testing.T) {
	inRoot(t)
	words := regexp.MustCompile(`(?i)\b(regions?|elements?|endpoints?|tombstones?|ccf|LTCP|RespDB\d*|jcs\.\w+)\b`)
	keys := ccfKeys(t)
	for page, text := range readPages(t, "docs/guide/*.md") {
		for _, word := range slices.Concat(words.FindAllString(text, -1), keys.FindAllString(text, -1)) {
			t.Errorf("%s has %q, which belongs in docs/jcs", page, word)
		}
	}
}

// User documentation must not link to source files, because the installed package does not include them.
func TestNoLinksIntoSource(t *testing.T) {
	inRoot(t)
	allowed := regexp.MustCompile(`^(docs|contrib|benchmarks/results|LICENSE)(/|$)|\.md$|^\.$`)
	for page, text := range readPages(t, "README.md", "docs/*.md", "docs/guide/*.md", "docs/jcs/*.md", "docs/reference/*.md") {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			name, _, _ := strings.Cut(m[1], "#")
			target := filepath.Join(filepath.Dir(page), name)
			if !strings.Contains(name, "://") && !allowed.MatchString(target) {
				t.Errorf("%s links into the source, to %s", page, target)
			}
		}
	}
}

// The manual's index links to every page.
func TestIndex(t *testing.T) {
	inRoot(t)
	const index = "docs/README.md"
	pages := readPages(t, "docs/*.md", "docs/*/*.md")
	for page := range pages {
		if page != index && !strings.Contains(pages[index], "("+strings.TrimPrefix(page, "docs/")+")") {
			t.Errorf("%s does not list %s", index, page)
		}
	}
}
