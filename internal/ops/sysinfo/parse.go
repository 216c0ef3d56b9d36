// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"bufio"
	"fmt"
	"io"
	"strings"
)

// Limits on the input of the parsers. The kernel's own files in /proc stay within them, but the
// parsers accept any reader and must be safe for any text.
const (
	maxLine = 64 << 10 // bytes; a row of /proc/net is under 300, a line of /etc/hosts may be long
	maxRows = 1 << 20  // rows of one table; a machine has at most 64 Ki ports per address
)

// eachLine calls row for every line of r, with line numbers starting at 1. It stops at the first
// error.
func eachLine(r io.Reader, row func(n int, line string) error) error {
	sc := bufio.NewScanner(r)
	sc.Buffer(make([]byte, 0, 512), maxLine)
	n := 0
	for sc.Scan() {
		if n++; n > maxRows {
			return fmt.Errorf("more than %d rows", maxRows)
		}
		if err := row(n, sc.Text()); err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
	}
	if err := sc.Err(); err != nil {
		return fmt.Errorf("line %d: %w", n+1, err)
	}
	return nil
}

// parseTable parses a /proc/net table that has one row per line. name describes the table in
// errors. head is the first word of its header line, or "" if it has no header. Each row must have
// at least minColumns fields.
func parseTable[T any](r io.Reader, name, head string, minColumns int, parseRow func(fields []string) (T, error)) ([]T, error) {
	var all []T
	err := eachLine(r, func(n int, line string) error {
		f := strings.Fields(line)
		if len(f) == 0 || (n == 1 && f[0] == head) {
			return nil
		}
		if len(f) < minColumns {
			return fmt.Errorf("%d columns, a row has at least %d", len(f), minColumns)
		}
		row, err := parseRow(f)
		all = append(all, row)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("host: %s: %w", name, err)
	}
	return all, nil
}
