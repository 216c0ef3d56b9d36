// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"io"
	"os"

	"lateral/internal/base/textfmt"
)

// Limits on the input. For comparison, a cache.ccf of Open-Xchange has 300 lines of 80 characters.
const (
	maxFile     = 4 << 20  // bytes of one file
	maxLine     = 64 << 10 // bytes of one logical line: 2,000 peers fit
	maxFindings = 500      // findings reported for one service

	maxRegions = 10_000 // regions of a service; each costs memory and is compared with peers
	maxServers = 1000   // peers in one list; a mesh is designed for a few hundred endpoints
	// maxAuxiliaries limits the auxiliaries of a service, because each may have its own listener,
	// change log and links.
	maxAuxiliaries = 100
)

// Options are settings from outside the files.
type Options struct {
	// Overrides take the role of Java's system properties. An override whose name starts with "jcs"
	// replaces or adds a key. A ${name} in a value is looked up here first, and in the environment last.
	Overrides map[string]string
}

// Load reads and validates the files of one service. Only the first file may set jcs.default. If
// there are errors, the returned error is an [Errors] that lists all of them, and the Config is
// partial.
func Load(paths ...string) (*Config, error) { return Options{}.Load(paths...) }

// Parse validates the files of one service that are already in memory. It returns the same results
// as [Load].
func Parse(files ...Source) (*Config, error) { return Options{}.Parse(files...) }

// Load reads and validates the files of one service with these options. See the function [Load] for
// the results.
func (o Options) Load(paths ...string) (*Config, error) {
	var fs findings
	files := make([]Source, 0, len(paths))
	for _, p := range paths {
		data, err := readFile(p)
		if err != nil {
			fs.add(Error, Pos{File: p}, "", err.Error(), "the configuration is incomplete without it",
				"specify an existing, readable cache.ccf")
		}
		if text := textfmt.Decode(data); len(text) > 0 && !isEOL(text[len(text)-1]) {
			fs.add(Note, Pos{p, lineAt(text)}, "", "the last line has no newline",
				"the file may be truncated", "compare it with the original; if it is complete, add a newline")
		}
		files = append(files, Source{p, data, err != nil})
	}
	return o.parse(&fs, files)
}

// Parse validates in-memory files with these options. See the function [Load] for the results.
func (o Options) Parse(files ...Source) (*Config, error) { return o.parse(new(findings), files) }

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("reading: %w", err)
	}
	return data, nil
}
