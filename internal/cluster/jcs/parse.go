// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
)

// Types are the names of the types that Parse supports: String, Integer, Long, Short, Byte,
// Double, Float, Boolean, Character, java.util.Date, java.time.Instant and Duration, byte[],
// ArrayList, HashSet and HashMap.
var Types = []string{"string", "int", "long", "short", "byte", "double", "float", "boolean", "char", "date", "instant", "duration", "bytes", "list", "set", "map"}

// Limits for JSON input, which takes far more memory as Java objects than as text.
const (
	MaxJSON = 16 << 20 // bytes: a quarter of the maximum value size
	// maxJSONItems limits the values in one document. This many take about 50 MB during conversion.
	maxJSONItems = 1 << 17
	maxJSONDepth = 64 // a quarter of a Java stream's nesting limit (javaser.DefaultDepth)
)

// ErrText is wrapped by the errors of Parse.
var ErrText = errors.New("not a valid value of this type")

// Parse converts text to a Java value. The kind argument selects the Java type, and must be listed
// in Types. The function Text does the reverse. A date may also be given in milliseconds since
// 1970, and a duration in Go's format.
//
// Lists, sets and maps are given as JSON. A JSON number without a decimal point or exponent becomes
// an Integer, or a Long if it is too large. Any other number becomes a Double. Duplicate map keys
// and set members are rejected.
func Parse(kind, text string) (cache.Value, error) {
	if !slices.Contains(Types, kind) {
		return cache.Value{}, fmt.Errorf("%w: there is no type %.40q; there are %s", ErrText, kind, strings.Join(Types, ", "))
	}
	switch kind {
	case "string":
		if !utf8.ValidString(text) {
			return cache.Value{}, fmt.Errorf("%w: a string is UTF-8; other bytes are of type bytes", ErrText)
		}
		return cache.Value{Bytes: text}, nil
	case "bytes":
		return cache.Value{Bytes: text, Form: cache.FormByteArray}, nil
	case "instant":
		t, err := parseTime(text)
		if err != nil {
			return cache.Value{}, fmt.Errorf("%w: %.40q is not an instant (%w)", ErrText, text, err)
		}
		return ValueOf(javaser.Instant(t))
	}
	p, err := parsePlain(kind, text)
	if err != nil {
		return cache.Value{}, fmt.Errorf("%w: %.40q is no %s (%w)", ErrText, text, kind, err)
	}
	return Make(p)
}

// parsePlain converts text to a Go value for Make. The kind argument is the name of the wanted Java
// type, from Types.
func parsePlain(kind, text string) (any, error) {
	switch kind {
	case "boolean":
		if text != "true" && text != "false" {
			return nil, errors.New("it is neither true nor false")
		}
		return text == "true", nil
	case "char":
		r, n := utf8.DecodeRuneInString(text)
		if n != len(text) || r > math.MaxUint16 || r == utf8.RuneError && n < 3 {
			return nil, errors.New("it is not one UTF-16 unit")
		}
		return javaser.Char(r), nil
	case "date":
		return parseTime(text)
	case "duration":
		d, err := time.ParseDuration(strings.ToLower(strings.TrimPrefix(text, "PT")))
		return d, numberErrorCause(err)
	case "list", "set", "map":
		return parseJSON(kind, text)
	}
	n, err := parseBox(numberKinds[kind], text)
	return n, numberErrorCause(err)
}

// numberKinds maps the name of each numeric type to its kind code in cache.JavaKey.
var numberKinds = map[string]byte{"byte": 'B', "short": 'S', "int": 'I', "long": 'J', "float": 'F', "double": 'D'}

// numberErrorCause unwraps a strconv.NumError, whose message would repeat the possibly long input.
func numberErrorCause(err error) error {
	var n *strconv.NumError
	if errors.As(err, &n) {
		return n.Err
	}
	return err
}

func parseTime(text string) (time.Time, error) {
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		return time.UnixMilli(ms).UTC(), nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return t, errors.New("it is neither RFC 3339, such as 2026-11-28T23:00:00Z, nor milliseconds since 1970")
	}
	return t, nil
}

// parseJSON converts a text to a list, set or map.
func parseJSON(kind, text string) (any, error) {
	if len(text) > MaxJSON {
		return nil, fmt.Errorf("JSON of more than %d bytes", MaxJSON)
	}
	r := jsonReader{d: json.NewDecoder(strings.NewReader(text)), valuesLeft: maxJSONItems}
	r.d.UseNumber()
	p, err := r.value(0)
	if err != nil {
		return nil, err
	}
	if _, err := r.d.Token(); err != io.EOF {
		return nil, errors.New("something follows the value")
	}
	// Check that the top-level JSON value matches the requested type.
	list, isList := p.([]any)
	_, isMap := p.(javaser.Map)
	switch {
	case kind == "map" && isMap, kind == "list" && isList:
		return p, nil
	case kind == "set" && isList:
		return javaser.Set(list), checkDistinct(list)
	case kind == "map":
		return nil, errors.New("a JSON object is expected")
	}
	return nil, errors.New("a JSON array is expected")
}

// checkDistinct returns an error if two members of list have the same JSON text.
func checkDistinct(list []any) error {
	seen := make(map[string]bool, len(list))
	for _, p := range list {
		w := jsonWriter{limit: MaxJSON}
		w.value(p)
		if seen[string(w.b)] {
			return fmt.Errorf("%.40s occurs twice", w.b)
		}
		seen[string(w.b)] = true
	}
	return nil
}

// A jsonReader reads token by token, so that limits are checked before anything is built.
type jsonReader struct {
	d *json.Decoder
	// valuesLeft counts down from maxJSONItems.
	valuesLeft int
}

func (r *jsonReader) value(depth int) (any, error) {
	t, err := r.d.Token()
	if err != nil {
		return nil, jsonError(err)
	}
	if r.valuesLeft--; r.valuesLeft < 0 {
		return nil, fmt.Errorf("more than %d values", maxJSONItems)
	}
	switch t := t.(type) {
	case json.Number:
		return parseJSONNumber(t.String())
	case json.Delim:
		if depth >= maxJSONDepth {
			return nil, fmt.Errorf("it nests deeper than %d", maxJSONDepth)
		}
		if t == '[' {
			return r.list(depth)
		}
		return r.mapping(depth)
	}
	return t, nil // nil, bool or string
}

func jsonError(err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("not JSON: %w", err)
}

// parseJSONNumber returns a float64 if s has a decimal point or exponent. Otherwise it returns an
// int32, or an int64 if the number is too large.
func parseJSONNumber(s string) (any, error) {
	if strings.ContainsAny(s, ".eE") {
		f, err := strconv.ParseFloat(s, 64)
		return f, numberErrorCause(err)
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if n == int64(int32(n)) {
		return int32(n), numberErrorCause(err)
	}
	return n, numberErrorCause(err)
}

func (r *jsonReader) list(depth int) (any, error) {
	list := []any{}
	for r.d.More() {
		p, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	_, err := r.d.Token()
	if err != nil {
		return nil, jsonError(err)
	}
	return list, nil
}

func (r *jsonReader) mapping(depth int) (any, error) {
	m, seen := javaser.Map{}, map[string]bool{}
	for r.d.More() {
		k, err := r.d.Token()
		if err != nil {
			return nil, jsonError(err)
		}
		key, _ := k.(string) // the decoder only allows strings as object keys
		if seen[key] {
			return nil, fmt.Errorf("key %.40q occurs twice", key)
		}
		seen[key] = true
		p, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		m = append(m, javaser.Entry{Key: key, Value: p})
	}
	if _, err := r.d.Token(); err != nil {
		return nil, jsonError(err)
	}
	return m, nil
}
