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

// What lateral import says about a source that is no RDB file.

const appendOnlyRemedy = "start redis-server --appendonly yes in a copy of Redis's directory, and run lateral import redis://HOST:PORT --once; " +
	"or SAVE there, and import that dump.rdb"

// A line of a manifest is pairs of words, and any line of either file may be a comment.
var (
	manifestLine = regexp.MustCompile(`(?i)\bfile\s+\S.*\bseq\s+\d`)
	firstCommand = regexp.MustCompile(`\A(#.*\n)*\*\d|\A#TS:`)
)

func isAppendOnlyName(name string) bool {
	return strings.HasSuffix(name, ".aof") || strings.HasSuffix(name, ".manifest")
}

func directoryProblem(dir *os.File) error {
	names, _ := dir.Readdirnames(0)
	if slices.ContainsFunc(names, isAppendOnlyName) || slices.Contains(names, "appendonlydir") { // a dump.rdb beside it may be old
		return &console.Problem{Saw: dir.Name() + " is a directory with an append-only file, not an RDB file",
			Why: "nothing was changed", Do: appendOnlyRemedy}
	}
	return &console.Problem{Saw: dir.Name() + " is a directory, not an RDB file", Do: "name the dump.rdb in it"}
}

// checkIsRDB refuses a file that is no RDB file at all.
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
	because, do := "it does not begin as an RDB file does", "name a file that SAVE or lateral backup has written, or a running server: redis://HOST:PORT"
	switch {
	case strings.HasPrefix(text, "\x1f\x8b"):
		because, do = "it is compressed", "zcat FILE | lateral import -"
	case firstCommand.MatchString(text):
		because, do = "it has commands, as an append-only file does", appendOnlyRemedy
	case manifestLine.MatchString(text):
		because, do = "it is the manifest of an append-only file", appendOnlyRemedy
	case isAppendOnlyName(name):
		because, do = "it is named as a part of an append-only file is", appendOnlyRemedy
	case n == 0:
		because = "it is empty"
	}
	return &console.Problem{Saw: name + " is not an RDB file: " + because, Why: "nothing was changed", Do: do}
}
