// SPDX-License-Identifier: Apache-2.0

package command

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// Redis reads some numbers with the C library, whose syntax is not that of package strconv.

// cSpace is what strtod and strtoull skip before a number.
const cSpace = " \t\n\v\f\r"

// parseDouble reads all of s as strtod does, but for NaN and leading space. A number that is out of
// range becomes infinite or zero.
func parseDouble(s string) (f float64, inRange, ok bool) {
	exponentMarks := "eE"
	if strings.ContainsAny(s, "xX") {
		exponentMarks = "pP"
		if !strings.ContainsAny(s, exponentMarks) { // Go wants an exponent after hexadecimal digits
			s += "p0"
		}
	}
	f, err := strconv.ParseFloat(s, 64)
	malformed := err != nil && !errors.Is(err, strconv.ErrRange)
	if malformed || math.IsNaN(f) || strings.Contains(s, "_") {
		return 0, false, false
	}
	if f != 0 {
		return f, err == nil, true
	}
	if mark := strings.IndexAny(s, exponentMarks); mark >= 0 {
		s = s[:mark]
	}
	return f, strings.Trim(s, "+-0.xX") == "", true
}

// exactDigits is how many decimal digits a float64 always holds exactly.
const exactDigits = 15

// parseScore is parseDouble for a number that must be in range.
func parseScore(s string) (float64, bool) {
	n, digits := int64(0), 0
	for ; digits < min(len(s), exactDigits) && s[digits]-'0' <= 9; digits++ {
		n = 10*n + int64(s[digits]-'0')
	}
	if digits == len(s) { // most scores are whole numbers
		return float64(n), s != ""
	}
	f, inRange, _ := parseDouble(s)
	return f, inRange
}

// parseUnsigned reads a cursor or a half of a stream ID. Leading space and a sign are allowed, as by
// strtoull, but no negative number.
func parseUnsigned(s string) (uint64, bool) {
	if n, err := strconv.ParseUint(s, 10, 64); err == nil {
		return n, true
	}
	s, negative := strings.CutPrefix(strings.TrimLeft(s, cSpace), "-")
	if !negative {
		s = strings.TrimPrefix(s, "+")
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return n, err == nil && (n == 0 || !negative)
}
