// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"math"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A problem describes what is wrong with a value, the consequence, and the remedy.
type problem struct {
	saw, why, do string
	severity     Severity
}

// javaTrim trims as Java's String.trim does: it removes leading and trailing characters up to
// U+0020.
func javaTrim(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }

// readValue parses the text of a key as JCS generation g does. The value is an int64, bool,
// time.Duration, string, []string or netip.Addr, or nil if the default applies. The problem is nil
// if there is nothing to report.
//
// strict is true for the region and pool attributes of JCS 4, in which a malformed number fails the
// whole configuration.
func readValue(k *key, sp *spelling, g gen, strict bool, raw string) (any, *problem) {
	text := javaTrim(raw)
	if sp.gens == 0 {
		return readOwn(k, sp, raw)
	}
	switch sp.typ {
	case tInt, tLong, tPort:
		return readNumber(sp.typ, strict, text)
	case tBool:
		return readBool(g, text)
	case tWord:
		return readWord(k, sp, g, raw)
	case tAddr:
		return readAddr(raw)
	case tList:
		return readList(raw), nil
	case tSeconds, tMillis:
		n, bad := readNumber(tLong, strict, text)
		if bad != nil {
			return nil, bad
		}
		unit := time.Second
		if sp.typ == tMillis {
			unit = time.Millisecond
		}
		return times(n.(int64), unit), nil
	case tISO:
		return readISO(k, text, strict)
	case tClass:
		return text, nil
	}
	// The value is a plain string. JCS keeps its trailing blanks, except in JCS 4's region and pool
	// attributes (strict).
	if text != raw && (g != g4 || !strict) {
		return raw, &problem{fmt.Sprintf("%s, with blanks at its end", quote(raw)), "JCS takes them as part of the value", "remove the blanks", Warning}
	}
	if strict {
		return text, nil
	}
	return raw, nil
}

// times returns n*unit, saturating instead of overflowing. A negative n yields -1, which all keys
// treat as "off" or "forever".
func times(n int64, unit time.Duration) time.Duration {
	switch {
	case n < 0:
		return -1
	case unit > 0 && n > math.MaxInt64/int64(unit):
		return math.MaxInt64
	}
	return time.Duration(n) * unit
}

func readNumber(t valueType, strict bool, text string) (any, *problem) {
	bits := 32
	if t == tLong {
		bits = 64
	}
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil {
		bad := &problem{saw: fmt.Sprintf("%s is not a whole number of %d bits", quote(text), bits),
			why: "the default applies, as in JCS", do: "write digits only, without separators or a unit", severity: Warning}
		if strict {
			bad.why, bad.severity = "JCS 4 stops with an exception", Error
		}
		return nil, bad
	}
	if t == tPort && (n < 0 || n > math.MaxUint16) {
		return nil, &problem{fmt.Sprintf("port %d", n), "ports range from 0 to 65535", "choose a free port below 32768", Error}
	}
	return n, nil
}

func readBool(g gen, text string) (any, *problem) {
	switch {
	case strings.EqualFold(text, "true"):
		return true, nil
	case strings.EqualFold(text, "false"):
		return false, nil
	case g == g4:
		return false, &problem{fmt.Sprintf("%s is neither true nor false", quote(text)), "JCS 4 reads it as false", "write true or false", Warning}
	}
	return nil, &problem{fmt.Sprintf("%s is neither true nor false", quote(text)), "the default applies, as in JCS", "write true or false", Warning}
}

// readWord parses a value that must be one of the key's words. Whether case and blanks matter
// depends on the key and the JCS generation.
func readWord(k *key, sp *spelling, g gen, raw string) (any, *problem) {
	words := k.words
	upper := strings.ToUpper(javaTrim(raw))
	switch {
	case sp.name == "whenBlockedPolicy":
		words = blockedWords(g)
	case sp.name == "DiskUsagePatternName": // JCS ignores case here, and compares only the start
		for _, w := range words {
			if strings.HasPrefix(upper, w) {
				return w, nil
			}
		}
	case k.name() == "EventQueueType" && g == g13 && strings.Contains(raw, "."):
		return javaTrim(raw), nil // JCS 1.3 also accepts a class name
	}
	if g != g13 && (k.name() == "DiskUsagePatternName" || k.name() == "DiskLimitTypeName") {
		raw = javaTrim(raw)
	}
	exact := g != g13 && !(sp.name == "whenBlockedPolicy" && g == g2) || sp.name == "whenBlockedPolicy" && g == g13
	for _, w := range words {
		if raw == w || !exact && upper == w {
			return w, checkBlockedPolicy(sp, g, w)
		}
	}
	// No word matches. If only case or blanks differ, say so.
	do := "write " + strings.Join(words, " or ")
	if sp.name == "TransmissionTypeName" {
		do = "write TCP"
	}
	why := "the default applies: " + sp.def
	for _, w := range words {
		if upper == w {
			why = fmt.Sprintf("JCS %s wants exactly %s, so the default applies: %s", g, w, sp.def)
		}
	}
	return nil, &problem{quote(raw), why, do, Warning}
}

// checkBlockedPolicy warns about the values WAIT and BLOCK of whenBlockedPolicy, which do not do
// what their names say in JCS 2 and 3.
func checkBlockedPolicy(sp *spelling, g gen, word string) *problem {
	switch {
	case sp.name != "whenBlockedPolicy" || g&g2to3 == 0:
		return nil
	case word == "WAIT":
		return &problem{word, "JCS " + g.String() + " throws an exception", "write RUN", Warning}
	case word == "BLOCK":
		return &problem{word, "JCS " + g.String() + " rejects work when the queue is full, as with ABORT", "write RUN", Warning}
	}
	return nil
}

func blockedWords(g gen) []string {
	switch g {
	case g13:
		return []string{"ABORT", "RUN", "WAIT", "DISCARDOLDEST"}
	case g4:
		return []string{"ABORT", "RUN", "DISCARDOLDEST", "DISCARD"}
	}
	return []string{"ABORT", "BLOCK", "RUN", "WAIT", "DISCARDOLDEST"}
}

func readAddr(raw string) (any, *problem) {
	a, err := netip.ParseAddr(raw)
	if err != nil {
		return nil, &problem{fmt.Sprintf("%s is not an IP address", quote(raw)), "a discovery group must be an IP address, not a name", "write a multicast address such as 239.1.2.3, with no blanks after it", Error}
	}
	return a.Unmap(), nil
}

func readList(raw string) []string {
	var list []string
	for f := range strings.SplitSeq(raw, ",") {
		if f = javaTrim(f); f != "" {
			list = append(list, f)
		}
	}
	return list
}

// iso matches the syntax that java.time.Duration.parse accepts.
var iso = regexp.MustCompile(`(?i)^([-+]?)P(?:([-+]?\d{1,18})D)?(T)?(?:([-+]?\d{1,18})H)?(?:([-+]?\d{1,18})M)?(?:([-+]?\d{1,18})(?:[.,](\d{0,9}))?S)?$`)

// parseISO parses an ISO-8601 duration such as PT30S. A negative duration yields -1, and a very
// large one the maximum Duration.
func parseISO(s string) (time.Duration, bool) {
	m := iso.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	// The T must be present exactly if hours, minutes or seconds are, and at least one component is
	// required.
	timed := m[4] != "" || m[5] != "" || m[6] != ""
	if timed != (m[3] != "") || !timed && m[2] == "" {
		return 0, false
	}
	total := 0.0 // the same sum in floating point, to detect an overflow of d
	var d time.Duration
	for i, unit := range map[int]time.Duration{2: 24 * time.Hour, 4: time.Hour, 5: time.Minute, 6: time.Second} {
		n, _ := strconv.ParseInt(m[i], 10, 64)
		d += time.Duration(n) * unit
		total += float64(n) * float64(unit)
	}
	if m[7] != "" {
		n, _ := strconv.ParseInt((m[7] + "00000000")[:9], 10, 64)
		if strings.HasPrefix(m[6], "-") {
			n = -n
		}
		d += time.Duration(n)
		total += float64(n)
	}
	if m[1] == "-" {
		d, total = -d, -total
	}
	switch {
	case total < 0:
		return -1, true
	case total >= math.MaxInt64/2:
		return math.MaxInt64, true
	}
	return d, true
}

// readISO parses a duration as JCS 4 does. A plain number is milliseconds, even for a key that
// earlier generations read as seconds.
func readISO(k *key, text string, strict bool) (any, *problem) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		d := times(n, time.Millisecond)
		if n > 0 && k.spell[0].typ == tSeconds {
			return d, &problem{fmt.Sprintf("%s without a unit", text), fmt.Sprintf("JCS 4 reads it as milliseconds: %s, not %s as JCS 1.3 to 3 would", d, times(n, time.Second)),
				fmt.Sprintf("write PT%sS for seconds", text), Warning}
		}
		return d, nil
	}
	if d, ok := parseISO(text); ok {
		return d, nil
	}
	bad := &problem{fmt.Sprintf("%s is not a duration", quote(text)), "the default applies, as in JCS", "write it as PT30S, PT10M or PT1H", Warning}
	if strict {
		bad.why, bad.severity = "JCS 4 stops with an exception", Error
	}
	return nil, bad
}
