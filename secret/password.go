// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"fmt"
	"os"
	"strings"
	"unicode/utf8"
)

// maxPassword is the maximum number of bytes in the line; a longer one means that it is
// another kind of file.
const maxPassword = 4 << 10

// ReadPassword returns the first line of a file, the password or token for the clients of an
// API. Like Read it refuses a file that others may read or change. Errors never quote the
// contents.
func ReadPassword(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", Me().unreadable(path, err)
	}
	defer f.Close()
	text, err := Me().readPrivate(path, f, maxFile)
	if err != nil {
		return "", err
	}
	lines := textLines(text)
	switch line := lines[0]; {
	case line == "":
		return "", fmt.Errorf("%s: its first line is empty, and must have the password", path)
	case len(line) > maxPassword:
		return "", fmt.Errorf("%s: its first line has more than %d bytes, which is too long for a password", path, maxPassword)
	case strings.ContainsRune(line, 0), !utf8.ValidString(line):
		return "", fmt.Errorf("%s: its first line is not UTF-8 text, which clients send; save the file as UTF-8", path)
	case strings.HasPrefix(line, "# "), line[0] == '#' && strings.Join(lines[1:], "") != "":
		// A password may begin with #, so the line can be neither skipped nor trusted.
		return "", fmt.Errorf("%s: its first line looks like a comment; leave only the password in the file", path)
	}
	return lines[0], nil
}
