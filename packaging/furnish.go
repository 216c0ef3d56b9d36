// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// docPatterns are the files of the module that are in a package as documentation, at
// the same place below /usr/share/doc/lateral.
var docPatterns = []string{"LICENSE", "*.md", "docs/*.md", "docs/*/*.md", "docs/*/*.png", "docs/*/*.svg", "benchmarks/results/*.txt", "benchmarks/results/*.md",
	"contrib/*/*.*", "contrib/container/Containerfile", "contrib/helm/lateral/*.*", "contrib/helm/lateral/templates/*"}

// installedFiles are the files of this directory that nfpm.yaml names.
var installedFiles = []string{"lateral.service", "lateral.socket", "lateral@.service", "lateral@.socket", "system-lateral.slice", "flags",
	"sysusers.conf", "tmpfiles.conf", "postinst", "prerm", "postrm"}

// stageFiles puts beside the program what else is in a package, with the modes
// and times that it has there.
func (j *job) stageFiles(stage string) error {
	here := filepath.Join(root(), "packaging")
	for _, name := range installedFiles {
		if err := copyFile(filepath.Join(here, name), filepath.Join(stage, name), 0o644, j.commitTime); err != nil {
			return err
		}
	}
	doc := filepath.Join(stage, "doc")
	for _, pattern := range docPatterns {
		files, err := filepath.Glob(filepath.Join(root(), pattern))
		if err != nil {
			return err
		}
		for _, from := range files {
			name, err := filepath.Rel(root(), from)
			if err != nil {
				return err
			}
			if err := copyFile(from, filepath.Join(doc, name), 0o644, j.commitTime); err != nil {
				return err
			}
		}
	}
	if err := j.removeDeadLinks(doc); err != nil {
		return err
	}
	return os.Chtimes(filepath.Join(stage, "lateral"), j.commitTime, j.commitTime)
}

// removeDeadLinks takes out of the pages below dir what links to the source, which is
// not there.
func (j *job) removeDeadLinks(dir string) error {
	return filepath.WalkDir(dir, func(file string, d os.DirEntry, err error) error {
		if err != nil || filepath.Ext(file) != ".md" {
			return err
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		there := func(target string) bool {
			_, err := os.Stat(filepath.Join(filepath.Dir(file), target))
			return err == nil
		}
		return writeFile(file, []byte(withoutDeadLinks(string(text), there)), 0o644, j.commitTime)
	})
}

// markdownLink is one of Markdown, to a file: [text](path#part).
var markdownLink = regexp.MustCompile(`\[([^\][]*)\]\(([^()\s:#]+)(#[^()\s]*)?\)`)

// withoutDeadLinks leaves of links to what is not there their text.
func withoutDeadLinks(text string, there func(target string) bool) string {
	return markdownLink.ReplaceAllStringFunc(text, func(all string) string {
		m := markdownLink.FindStringSubmatch(all)
		if target := path.Clean(m[2]); there(target) || strings.HasPrefix(target, "/") {
			return all
		}
		return m[1]
	})
}
