// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/jcs"
	"lateral/internal/resp/wire"
)

// text is an argument as a string, for as long as the request is carried out.
func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// alike converts a text that was computed from an old value to the type of that value. bad is
// an error, if the type cannot hold it.
func alike(old *cache.Element, found bool, text string) (v cache.Value, bad string) {
	if !found || old.Value.Form == cache.FormBytes {
		return cache.Value{Bytes: text}, ""
	}
	kind := jcs.TypeOf(old.Value)
	const instead = "; SET replaces it by a text, LATERAL.SET by any type"
	if kind == "list" || kind == "set" || kind == "map" || !slices.Contains(jcs.Types, kind) {
		return v, "ERR the value is a Java " + short(kind) + ", which cannot be changed in part" + instead
	}
	v, err := jcs.Parse(kind, text)
	if err != nil {
		return v, "ERR the value is a Java " + kind + ", which " + short(text) + " is not" + instead
	}
	return v, ""
}

// Values that Java nodes share have types that Redis does not know. They are read as strings.
// SET writes a string, as always; commands that compute a new value from the old one keep its
// type; and LATERAL.SET writes any type.

// textOf is what GET answers. For an object that only Java can read these are the bytes of its
// stream.
func textOf(e *cache.Element) string {
	if e.Value.Form == cache.FormJava {
		if s, ok := jcs.Text(e.Value); ok {
			return s
		}
	}
	return e.Value.Bytes
}

// short returns the beginning of a text, on one line, for an error.
func short(s string) string {
	return strings.ToValidUTF8(strings.Map(func(r rune) rune {
		if r < ' ' {
			return '?'
		}
		return r
	}, s[:min(len(s), 100)]), "?")
}

func hasFields(value string) bool { return fields.Count(value) > 0 }

// isText reports whether a value is what Redis calls a string.
func isText(e *cache.Element) bool {
	return e.Value.Form != cache.FormHash && e.Value.Form != cache.FormCollection
}

// isWord compares an argument with a word, in any case.
func isWord(arg []byte, word string) bool {
	return len(arg) == len(word) && (text(arg) == word || strings.EqualFold(text(arg), word))
}

func parseFloat(s string) (*big.Float, bool) {
	if s == "" || len(s) > maxFloat || strings.ContainsAny(s, "_ xXpPiInN") {
		return nil, false
	}
	if e := strings.IndexAny(s, "eE"); e >= 0 {
		// Redis's long double reaches to 1e4932. Larger exponents are refused, as they would
		// cost memory for every digit.
		if n, err := strconv.Atoi(s[e+1:]); err != nil || n > 4000 || n < -4000 {
			return nil, false
		}
	}
	f, _, err := big.ParseFloat(s, 10, precision, big.ToNearestEven)
	return f, err == nil
}

// precision is that of C's long double on x86, which Redis counts with.
const precision = 64

// maxFloat is how many characters Redis reads of a number with a decimal point: clients write
// 1e308 with all its digits.
const maxFloat = 5<<10 - 1

// isInfinite reports whether an argument is infinity, as C's strtold reads it.
func isInfinite(arg []byte) bool {
	f, err := strconv.ParseFloat(string(arg[:min(len(arg), 16)]), 64)
	return err == nil && math.IsInf(f, 0)
}

// plus adds to a number in a text; an absent key counts as 0.
func plus(old string, found bool, n int64, notNumber string) (sum int64, bad string) {
	if found {
		var ok bool
		if sum, ok = wire.ParseInt([]byte(old)); !ok {
			return 0, notNumber
		}
	}
	if n > 0 && sum > math.MaxInt64-n || n < 0 && sum < math.MinInt64-n {
		return 0, errOverflow
	}
	return sum + n, ""
}

// plusFloat adds to a number in a text, and formats it as Redis does: up to 17 digits after
// the point, no trailing zeros.
func plusFloat(old string, found bool, n *big.Float, notNumber string) (sum, bad string) {
	have := new(big.Float).SetPrec(precision)
	if found {
		var ok bool
		if have, ok = parseFloat(old); !ok {
			return "", notNumber
		}
	}
	have.Add(have, n)
	s := have.Text('f', 17)
	s = strings.TrimRight(s, "0")
	s = strings.TrimSuffix(s, ".")
	if s == "-0" || s == "" {
		s = "0"
	}
	return s, ""
}

const errOverflow = "ERR increment or decrement would overflow"

func argOr(args [][]byte, i int) []byte {
	if i < len(args) {
		return args[i]
	}
	return nil
}

// timeout reads milliseconds; bad is a Redis error.
func timeout(arg []byte) (d time.Duration, bad string) {
	ms, ok := wire.ParseInt(arg)
	switch {
	case !ok:
		return 0, "ERR timeout is not an integer or out of range"
	case ms < 0:
		return 0, "ERR timeout is negative"
	}
	return time.Duration(min(ms, maxLife)) * time.Millisecond, ""
}

func wrongNumber(name string) string {
	return "ERR wrong number of arguments for '" + strings.ToLower(name) + "' command"
}

func printableName(s string) bool {
	return len(s) <= maxName && !strings.ContainsFunc(s, func(r rune) bool { return r < '!' || r > '~' })
}
