// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"encoding/base64"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
)

// minText is the lowest limit, in bytes, on the output of Text. The limit is eight times the size
// of the serialized value, but at least minText and at most cache.MaxValue. It is needed because a
// short stream can use back references to repeat one large string thousands of times.
const minText = 1 << 20

// Text converts a value to text, for interfaces that support only strings. Parse is the inverse.
//
//   - Strings and byte arrays are returned unchanged.
//   - Numbers and booleans are written as in Java source.
//   - A Date or Instant is written in RFC 3339 format, or in milliseconds since 1970 if it is
//     outside the years 0 to 9999.
//   - A Duration is written in ISO 8601 format.
//   - Lists, sets and maps are written as JSON.
//
// In JSON, dates, NaN and the infinities are strings, and a byte[] is a base64 string. A map is a
// JSON object if its keys are scalars with distinct texts, and otherwise an array of pairs.
//
// ok is false for objects of other classes, and for values whose text would be far longer than
// their stream.
func Text(v cache.Value) (text string, ok bool) {
	if v.Form == cache.FormBytes || v.Form == cache.FormByteArray {
		return v.Bytes, true
	}
	p, ok := Read(v)
	if !ok || v.Form != cache.FormJava {
		return "", false
	}
	if s, ok := scalarText(p); ok {
		return s, true
	}
	w := jsonWriter{limit: min(max(minText, 8*len(v.Bytes)), cache.MaxValue)}
	w.value(p)
	return string(w.b), len(w.b) <= w.limit
}

// scalarText returns the text of a value that is not a collection.
func scalarText(p any) (string, bool) {
	switch p := p.(type) {
	case nil:
		return "null", true
	case string:
		return p, true
	case bool:
		return strconv.FormatBool(p), true
	case int8, int16, int32, int64:
		return fmt.Sprint(p), true
	case javaser.Char:
		return string(rune(p)), true
	case float32:
		return floatText(float64(p), 32), true
	case float64:
		return floatText(p, 64), true
	case time.Time:
		if ms := p.UnixMilli(); p.Year() < 0 || p.Year() > 9999 {
			return strconv.FormatInt(ms, 10), true
		}
		return p.UTC().Format(time.RFC3339Nano), true
	case time.Duration:
		return "PT" + strconv.FormatFloat(p.Seconds(), 'f', -1, 64) + "S", true
	}
	return "", false
}

// floatText returns a number with a point or an exponent, so that it does not look like an
// integer.
func floatText(f float64, bits int) string {
	switch {
	case math.IsNaN(f):
		return "NaN"
	case math.IsInf(f, 1):
		return "Infinity"
	case math.IsInf(f, -1):
		return "-Infinity"
	}
	s := strconv.FormatFloat(f, 'f', -1, bits)
	if a := math.Abs(f); a != 0 && (a < 1e-6 || a >= 1e21) {
		return strconv.FormatFloat(f, 'e', -1, bits)
	}
	if !strings.Contains(s, ".") {
		s += ".0"
	}
	return s
}

// A jsonWriter formats Go values as JSON. It stops once the output exceeds limit bytes, and the
// caller must then discard the output.
type jsonWriter struct {
	b     []byte
	limit int
}

func (w *jsonWriter) full() bool { return len(w.b) > w.limit }

func (w *jsonWriter) value(p any) {
	if w.full() {
		return
	}
	switch p := p.(type) {
	case []any:
		w.list(p)
	case javaser.Set:
		w.list(p)
	case javaser.Map:
		w.mapping(p)
	case []byte:
		w.b = append(w.b, '"')
		w.b = base64.StdEncoding.AppendEncode(w.b, p)
		w.b = append(w.b, '"')
	default:
		s, _ := scalarText(p)
		if needsQuotes(p, s) {
			w.text(s)
			return
		}
		w.b = append(w.b, s...)
	}
}

// needsQuotes reports whether the scalar p, formatted as text, must be written as a JSON string.
func needsQuotes(p any, text string) bool {
	switch p.(type) {
	case nil, bool, int8, int16, int32, int64:
		return false
	case float32, float64:
		return text == "NaN" || strings.HasSuffix(text, "Infinity")
	}
	return true
}

func (w *jsonWriter) list(list []any) {
	w.b = append(w.b, '[')
	for i, p := range list {
		if i > 0 {
			w.b = append(w.b, ',')
		}
		w.value(p)
	}
	w.b = append(w.b, ']')
}

func (w *jsonWriter) mapping(m javaser.Map) {
	keys, ok := keyTexts(m)
	if !ok {
		pairs := make([]any, len(m))
		for i, e := range m {
			pairs[i] = []any{e.Key, e.Value}
		}
		w.list(pairs)
		return
	}
	w.b = append(w.b, '{')
	for i, e := range m {
		if i > 0 {
			w.b = append(w.b, ',')
		}
		w.text(keys[i])
		w.b = append(w.b, ':')
		w.value(e.Value)
	}
	w.b = append(w.b, '}')
}

// keyTexts formats the keys of m as JSON object keys. ok is false if a key is not a scalar, or if
// two keys have the same text.
func keyTexts(m javaser.Map) (keys []string, ok bool) {
	seen := make(map[string]bool, len(m))
	for _, e := range m {
		k, ok := scalarText(e.Key)
		if !ok || seen[k] {
			return nil, false
		}
		seen[k] = true
		keys = append(keys, k)
	}
	return keys, true
}

// text writes s as a JSON string. Unpaired surrogates, which a Java String may contain, are
// preserved as \u escapes.
func (w *jsonWriter) text(s string) {
	w.b = append(w.b, '"')
	for i := 0; i < len(s) && !w.full(); {
		c := s[i]
		r, n := utf8.DecodeRuneInString(s[i:])
		switch {
		case c == '"' || c == '\\':
			w.b = append(w.b, '\\', c)
		case c < ' ' || c == 0x7f:
			w.b = fmt.Appendf(w.b, `\u%04x`, c)
		case r == utf8.RuneError && n == 1 && i+2 < len(s) && c == 0xed: // an unpaired surrogate: ed a0..bf 80..bf
			w.b = fmt.Appendf(w.b, `\u%04x`, 0xd000|uint16(s[i+1]&0x3f)<<6|uint16(s[i+2]&0x3f))
			n = 3
		case r == utf8.RuneError && n == 1:
			w.b = append(w.b, `\ufffd`...)
		default:
			w.b = append(w.b, s[i:i+n]...)
		}
		i += n
	}
	w.b = append(w.b, '"')
}

// TypeOf returns the name of a value's type. This is one of Types, "hash" or "collection" for Redis
// data structures, or the Java class name for other objects.
func TypeOf(v cache.Value) string {
	switch v.Form {
	case cache.FormBytes:
		return "string"
	case cache.FormByteArray:
		return "bytes"
	case cache.FormHash:
		return "hash"
	case cache.FormCollection:
		return "collection"
	}
	j, err := decodeUnfiltered(v)
	if err != nil {
		return "unreadable"
	}
	p, ok := javaser.Plain(j, len(v.Bytes))
	if !ok {
		return className(j)
	}
	switch p.(type) {
	case string:
		return "string"
	case bool:
		return "boolean"
	case int8:
		return "byte"
	case int16:
		return "short"
	case int32:
		return "int"
	case int64:
		return "long"
	case float32:
		return "float"
	case float64:
		return "double"
	case javaser.Char:
		return "char"
	case time.Time:
		if className(j) == "java.time.Ser" {
			return "instant"
		}
		return "date"
	case time.Duration:
		return "duration"
	case []any:
		return "list"
	case javaser.Set:
		return "set"
	case javaser.Map:
		return "map"
	}
	return "null"
}

// className returns the class of a value, as Java's Class.getName.
func className(v javaser.Value) string {
	switch v := v.(type) {
	case *javaser.Object:
		return v.Class.Name
	case *javaser.Array:
		return v.Class.Name
	case *javaser.Enum:
		return v.Class.Name
	case *javaser.String:
		return "java.lang.String"
	}
	return "null"
}
