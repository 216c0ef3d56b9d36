// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"io"
	"os"

	"lateral/internal/base/textfmt"
)

// Limits. A cache.ccf of Open-Xchange has 300 lines of 80 characters.
const (
	maxFile     = 4 << 20  // bytes of one file
	maxLine     = 64 << 10 // bytes of one logical line: 2,000 peers fit
	maxFindings = 500      // reported for one service

	maxRegions     = 10_000 // each costs memory and is compared with peers
	maxServers     = 1000   // of a peer list: a mesh is meant for some hundred endpoints
	maxAuxiliaries = 100    // each is a listener, a log and a mesh of its own
)

// Options are settings from outside the files.
type Options struct {
	// Overrides stand for Java's system properties: those that start with
	// "jcs" replace or add keys, and ${name} looks here first.
	Overrides map[string]string
	// LookupEnv is where ${name} looks last; nil is os.LookupEnv.
	LookupEnv func(name string) (value string, ok bool)
}

// Load reads the files of one service, of which only the first may set
// jcs.default, and checks them. The error is an Errors with every error
// about every file; a partial Config is returned even then.
func Load(paths ...string) (*Config, error) { return Options{}.Load(paths...) }

// Parse is Load for files that are already in memory.
func Parse(files ...Source) (*Config, error) { return Options{}.Parse(files...) }

// Load is the function Load with options.
func (o Options) Load(paths ...string) (*Config, error) {
	var fs findings
	files := make([]Source, 0, len(paths))
	for _, p := range paths {
		data, err := readFile(p)
		if err != nil {
			fs.add(Error, Pos{File: p}, "", err.Error(), "the configuration is incomplete without it",
				"name an existing, readable cache.ccf")
		}
		if text, _ := textfmt.Decode(data); len(text) > 0 && !isEOL(text[len(text)-1]) {
			fs.add(Note, Pos{p, lineAt(text)}, "", "the last line does not end",
				"the file may be truncated", "compare it with the original; if it is complete, add a newline")
		}
		files = append(files, Source{p, data, err != nil})
	}
	return o.parse(&fs, files)
}

// Parse is the function Parse with options.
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
