// SPDX-License-Identifier: Apache-2.0

package command

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// Redis parses some numbers with the C library, whose syntax differs from package strconv's. The
// functions in this file follow the C library.

// cSpace holds the white space characters that strtod and strtoull skip before a number.
const cSpace = " \t\n\v\f\r"

// parseDouble parses all of s as strtod does, except that it rejects NaN and leading white space. A
// number that overflows or underflows becomes infinite or zero, with inRange false.
func parseDouble(s string) (f float64, inRange, ok bool) {
	exponentMarks := "eE"
	if strings.ContainsAny(s, "xX") {
		exponentMarks = "pP"
		if !strings.ContainsAny(s, exponentMarks) { // Go requires an exponent in a hexadecimal float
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
	// The result is zero. That is an underflow if the mantissa has a nonzero digit.
	if mark := strings.IndexAny(s, exponentMarks); mark >= 0 {
		s = s[:mark]
	}
	return f, strings.Trim(s, "+-0.xX") == "", true
}

// exactDigits is how many decimal digits a float64 always holds exactly.
const exactDigits = 15

// parseScore parses a floating-point number with the syntax of parseDouble, and rejects it if it is
// out of range.
func parseScore(s string) (float64, bool) {
	n, digits := int64(0), 0
	for ; digits < min(len(s), exactDigits) && s[digits]-'0' <= 9; digits++ {
		n = 10*n + int64(s[digits]-'0')
	}
	if digits == len(s) { // fast path: most scores are small integers
		return float64(n), s != ""
	}
	f, inRange, _ := parseDouble(s)
	return f, inRange
}

// parseUnsigned parses a scan cursor, or one part of a stream ID. Like strtoull it allows leading
// white space and a sign, but it rejects negative numbers.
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
