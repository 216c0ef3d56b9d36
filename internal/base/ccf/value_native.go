// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
)

const notGuessed = "Lateral does not guess what was meant"

// readOwn parses a value by Lateral's rules, for keys that need not behave as in JCS. It accepts
// every common spelling, and anything else is an error.
func readOwn(k *key, sp *spelling, raw string) (any, *problem) {
	switch sp.typ {
	case tString, tClass:
		if decoded := asUTF8(raw); textfmt.Trim(decoded) != javaTrim(decoded) {
			return textfmt.Trim(decoded), nil
		}
		return javaTrim(raw), nil
	case tList:
		return splitList(raw), nil
	case tRespMap:
		return readRespMap(raw)
	}
	// For the remaining types, tolerate a trailing comment, quotes, and a final semicolon or comma.
	text := strings.TrimRight(unquote(inlineComment.ReplaceAllString(asUTF8(raw), "")), ";,"+quotes)
	lower := strings.ToLower(text)
	switch sp.typ {
	case tBool:
		switch lower {
		case "true", "yes", "on", "1", "y", "t", "enabled", "enable":
			return true, nil
		case "false", "no", "off", "0", "n", "f", "disabled", "disable":
			return false, nil
		}
		return refuse(text, "is neither true nor false", "write true or false")
	case tWord:
		for _, w := range k.words {
			if strings.EqualFold(text, w) || k.name() == "Mode" && lower == w+"d" {
				return w, nil
			}
		}
		return refuse(text, "is not a valid value", "write "+strings.Join(k.words, " or "))
	case tAddr:
		return readAddr(text)
	case tInt, tLong, tPort:
		n, bad := readNumber(sp.typ, false, text)
		if bad != nil && bad.severity != Error {
			bad.why, bad.severity = notGuessed, Error
		}
		return n, bad
	case tSize:
		return readSize(k, text)
	case tAcks:
		if n, ok := ackWords[lower]; ok {
			return n, nil
		}
		if n, err := strconv.ParseUint(text, 10, 15); err == nil {
			return int64(n), nil
		}
		return refuse(text, "is not a number of peers", "write 0, 1, 2 …, all or linked")
	}
	return readDuration(k, sp, text)
}

var ackWords = map[string]int64{"all": -1, "linked": -3}

func refuse(text, what, do string) (any, *problem) {
	return nil, &problem{quote(text) + " " + what, notGuessed, do, Error}
}

func unquote(s string) string { return textfmt.Trim(strings.Trim(textfmt.Trim(s), quotes)) }

// splitList splits at commas, semicolons and blanks, and drops quotes.
func splitList(raw string) []string {
	list := strings.FieldsFunc(hashComment.ReplaceAllString(" "+asUTF8(raw), ""), func(r rune) bool {
		return textfmt.Blank(r) || strings.ContainsRune(",;"+quotes, r)
	})
	if len(list) == 0 {
		return nil
	}
	return list
}

// leastBareMillis is the smallest number without a unit that is read as
// milliseconds. A smaller one more likely means seconds.
const leastBareMillis = 100

// readDuration parses a duration by Lateral's rules. It may return both a value and a warning.
func readDuration(k *key, sp *spelling, text string) (any, *problem) {
	var remark *problem
	d, ok := parseDuration(text)
	n, err := strconv.ParseInt(text, 10, 64)
	// A number without a unit has the key's own unit, if there is one. Otherwise it is ambiguous:
	// it is rejected, or read as milliseconds with a warning.
	switch {
	case err != nil && !ok:
		return refuse(text, "is not a duration", "write it as 10s, 500ms, 5m, 2h or 7d")
	case err != nil:
	case sp.typ == tSeconds:
		d = times(n, time.Second)
	case sp.typ == tMillis || n <= 0:
		d = times(n, time.Millisecond)
	default:
		do := fmt.Sprintf("write %ds for seconds or %dms for milliseconds", n, n)
		if n < leastBareMillis || n < k.low || sp.typ == tISO {
			return refuse(text, "has no unit", do)
		}
		d = times(n, time.Millisecond)
		remark = &problem{quote(text) + " has no unit", "it is read as milliseconds", do, Warning}
	}
	if sp.typ == tTime && d < times(k.low, time.Millisecond) {
		return nil, &problem{quote(text) + " is too short", "", fmt.Sprintf("write at least %dms", k.low), Error}
	}
	return max(d, -1), remark
}

// parseDuration reads durations such as 90s and 7d. It also reads ISO-8601, because JCS 4 may share
// the file.
func parseDuration(text string) (time.Duration, bool) {
	if d, err := textfmt.ParseDuration(strings.ToLower(text)); err == nil {
		return d, true
	}
	return parseISO(text)
}

// sizePattern matches a size such as 1.5G. It allows at most two decimals, because the dot in
// 1.024M might be a thousands separator.
var sizePattern = regexp.MustCompile(`^\+?(\d+(\.\d\d?)?)[\s\pZ]*(?:([KMGT])I?)?(B|BYTES?)?$`)

func readSize(k *key, text string) (any, *problem) {
	if strings.Contains(text, "#") {
		return refuse(text, "is not a size", "move the comment to a line of its own")
	}
	m := sizePattern.FindStringSubmatch(strings.ToUpper(text))
	if m == nil || m[2] != "" && m[3] == "" {
		return refuse(text, "is not a size", "write it as 512K, 64M or 1.5G, without thousands separators")
	}
	n, err := strconv.ParseFloat(m[1], 64)
	n = math.Ldexp(n, 10*strings.Index(" KMGT", m[3]))
	switch {
	case err != nil || n > math.MaxInt64:
		return refuse(text, "is too large", "write it as 64M or 1G")
	// as a float64, MaxInt64 is rounded up to 2^63, which would overflow int64
	case n == math.MaxInt64:
		return int64(math.MaxInt64), nil
	case n == 0 && k.zeroOff:
	case int64(n) < k.low:
		return nil, &problem{quote(text) + " is too small", "", "write at least " + formatSize(k.low), Error}
	case n > 0 && n <= 4096 && m[3]+m[4] == "":
		return int64(n), &problem{quote(text) + " has no unit", "it is read as bytes", "write " + m[1] + "M for megabytes or " + m[1] + "B for bytes", Warning}
	}
	return int64(n), nil
}
