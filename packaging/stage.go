// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// docPatterns match the repository files that a package installs as documentation. The files keep
// their relative paths under /usr/share/doc/lateral.
var docPatterns = []string{"LICENSE", "*.md", "docs/*.md", "docs/*/*.md", "docs/*/*.png", "docs/*/*.svg", "benchmarks/results/*.txt", "benchmarks/results/*.md",
	"contrib/*/*.*", "contrib/container/Containerfile", "contrib/helm/lateral/*.*", "contrib/helm/lateral/templates/*"}

// installedFiles are the files in this directory that nfpm.yaml refers to.
var installedFiles = []string{"lateral.service", "lateral.socket", "lateral@.service", "lateral@.socket", "system-lateral.slice", "flags",
	"sysusers.conf", "tmpfiles.conf", "postinst", "prerm", "postrm"}

// stageFiles copies the systemd units, maintainer scripts, configuration and documentation into the
// staging directory, with the modes and timestamps that they have in the package.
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

// removeDeadLinks rewrites the Markdown files under dir to remove links to files that are not in
// the package, such as source code.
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

// markdownLink matches a Markdown link to a local file: [text](path#part).
var markdownLink = regexp.MustCompile(`\[([^\][]*)\]\(([^()\s:#]+)(#[^()\s]*)?\)`)

// withoutDeadLinks replaces each relative link whose target does not exist with the link's text.
// The function there reports whether a target exists.
func withoutDeadLinks(text string, there func(target string) bool) string {
	return markdownLink.ReplaceAllStringFunc(text, func(all string) string {
		m := markdownLink.FindStringSubmatch(all)
		if target := path.Clean(m[2]); there(target) || strings.HasPrefix(target, "/") {
			return all
		}
		return m[1]
	})
}
