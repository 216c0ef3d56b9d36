// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"lateral/internal/app/console"
)

// This file explains to the user why the source of an import or restore is not an RDB file, and
// what to do instead.

const appendOnlyRemedy = "start redis-server --appendonly yes in a copy of Redis's directory, and run lateral import redis://HOST:PORT --once; " +
	"or SAVE there, and import that dump.rdb"

// These patterns recognize the manifest of a Redis append-only file and the append-only file
// itself. A manifest line consists of key-value pairs, and both files may contain comment lines.
var (
	manifestLine = regexp.MustCompile(`(?i)\bfile\s+\S.*\bseq\s+\d`)
	firstCommand = regexp.MustCompile(`\A(#.*\n)*\*\d|\A#TS:`)
)

func isAppendOnlyName(name string) bool {
	return strings.HasSuffix(name, ".aof") || strings.HasSuffix(name, ".manifest")
}

// directoryProblem returns the error for an import source that is a directory but not a Lateral
// data directory.
func directoryProblem(dir *os.File) error {
	names, _ := dir.Readdirnames(0)
	// Do not suggest the dump.rdb if there is an append-only file, because the dump may be
	// outdated.
	if slices.ContainsFunc(names, isAppendOnlyName) || slices.Contains(names, "appendonlydir") {
		return &console.Problem{Saw: dir.Name() + " is a directory with an append-only file, not an RDB file",
			Why: "nothing was changed", Do: appendOnlyRemedy}
	}
	return &console.Problem{Saw: dir.Name() + " is a directory, not an RDB file", Do: "specify the dump.rdb in that directory"}
}

// checkIsRDB returns an error unless the file starts with an RDB signature.
func checkIsRDB(f io.ReaderAt, name string) error {
	start := make([]byte, 4<<10)
	n, err := f.ReadAt(start, 0)
	if err != nil && err != io.EOF {
		return err
	}
	text := string(start[:n])
	if strings.HasPrefix(text, "REDIS") || strings.HasPrefix(text, "VALKEY") {
		return nil
	}
	if name == "-" {
		name = "standard input"
	}
	// Guess what kind of file it is instead, to give a useful remedy.
	because, do := "it does not start with an RDB header", "specify a file that SAVE or lateral backup has written, or a running server: redis://HOST:PORT"
	switch {
	case strings.HasPrefix(text, "\x1f\x8b"):
		because, do = "it is compressed", "zcat FILE | lateral import -"
	case firstCommand.MatchString(text):
		because, do = "it contains commands, like an append-only file", appendOnlyRemedy
	case manifestLine.MatchString(text):
		because, do = "it is the manifest of an append-only file", appendOnlyRemedy
	case isAppendOnlyName(name):
		because, do = "its name is that of a part of an append-only file", appendOnlyRemedy
	case n == 0:
		because = "it is empty"
	}
	return &console.Problem{Saw: name + " is not an RDB file: " + because, Why: "nothing was changed", Do: do}
}
