// SPDX-License-Identifier: Apache-2.0

package script

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// startedState returns an interpreter state that is ready for calls to library functions.
func startedState() *state {
	l := new(Run).Prepare(new(Script), host(""), nil, nil).state
	l.meter.start(0)
	return l
}

// decodeJSON matches Redis's cjson where cjson deviates from the JSON standard.
func TestDecodeAsCJSON(t *testing.T) {
	const refused = "refused"
	l := startedState()
	for in, want := range map[string]string{
		`"\ud83d\ude00"`: "😀", `"\ufffd"`: "\ufffd",
		`"\ud800"`: refused, `"\udc00"`: refused, `"\ud800\u0041"`: refused, `"\udc00\udc00"`: refused,
		"1e999": "inf", "-1e999": "-inf", strings.Repeat("9", 400): "inf", "1e-999": "0",
		"Infinity": "inf", "-inf": "-inf", "-nan": "-nan", "infx": refused,
		"0x10": "16", "-0x1f": "-31", "0x1.8": "1.5", "0x1.8p1": "3", "0x": refused,
		"+1": "1", "01": "1", "5.": "5", "-.5": "-0.5", ".5": refused,
		"": refused, "-": refused, "1e": refused, "1-2": refused, "1_0": refused, "[1,]": refused, "1\v": refused,
	} {
		got := refused
		if v, err := decodeJSON(l, in); err == nil {
			got, _ = textOf(v)
		}
		if got != want {
			t.Errorf("decodeJSON(%.20q) = %s, want %s", in, got, want)
		}
	}
}

// The JSON nesting limit of 1,000 levels counts arrays and objects, even empty ones, but not
// scalars.
func TestJSONNesting(t *testing.T) {
	l := startedState()
	within := func(n int, inner string) string { return strings.Repeat("[", n) + inner + strings.Repeat("]", n) }
	for _, in := range []string{within(1000, "1"), within(999, "{}")} {
		v, err := decodeJSON(l, in)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := encodeJSON(l, nil, v, 0); err != nil || string(b) != in {
			t.Errorf("1,000 levels are not encoded as they were decoded: %v", err)
		}
		if _, err := decodeJSON(l, within(1, in)); err == nil || !strings.Contains(err.Error(), "(1001) at character 1001") {
			t.Errorf("decoding 1,001 levels = %v, want a nesting error", err)
		}
		outer := l.newTable(1, 0)
		outer.setItem(1, v)
		if _, err := encodeJSON(l, nil, outer.value(), 0); err == nil || !strings.Contains(err.Error(), "excessive nesting (1001)") {
			t.Errorf("encoding 1,001 levels = %v, want a nesting error", err)
		}
	}
}

// escapes matches JSON escape sequences. Its capture group matches only unpaired surrogates.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f])|\\.`)

// beyondCJSON reports whether valid JSON may have what cjson refuses: an unpaired surrogate, or
// nesting past the limit.
func beyondCJSON(in []byte) bool {
	unpaired := func(match [][]byte) bool { return match[1] != nil }
	return slices.ContainsFunc(escapes.FindAllSubmatch(in, -1), unpaired) || bytes.Count(in, []byte("["))+bytes.Count(in, []byte("{")) > maxJSON
}

// levels returns how deep tables are nested in a value.
func levels(v value) (n int) {
	t := v.table()
	if t == nil {
		return 0
	}
	for k, v := range t.all {
		n = max(n, levels(k), levels(v))
	}
	return n + 1
}

// A decoded JSON or MessagePack value can be encoded and decoded again. JSON that encoding/json accepts is decoded
// too, within cjson's limits.
func FuzzValues(f *testing.F) {
	for _, s := range []string{
		`{"a":[1,2.5,"x\u00e9"],"b":{}}`, `"\ud83d\ude00"`, `["\ud800"]`, `"\\ud800\udc00"`, `[]`, `-1e5`, `1e999`, strings.Repeat("9", 400),
		strings.Repeat("[", maxJSON+1) + strings.Repeat("]", maxJSON+1),
		"\x93\x01\xa1a\xcb\x40\x04\x00\x00\x00\x00\x00\x00", "\x81\x01\xd1\xff\x00", strings.Repeat("\x91", maxPack-1) + "\x81\x90\x01",
		"*2\r\n$1\r\na\r\n*-1\r\n",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		l := startedState()
		if v, err := decodeJSON(l, string(in)); err == nil {
			if b, err := encodeJSON(l, nil, v, 0); err == nil {
				if _, err := decodeJSON(l, string(b)); err != nil {
					t.Errorf("%q is encoded as %q, which is not decoded: %v", in, string(b), err)
				}
			}
		} else if json.Valid(in) && !beyondCJSON(in) {
			t.Errorf("decodeJSON rejected the valid JSON %q: %v", in, err)
		}
		u := unpacker{l: l, b: string(in)}
		if v, err := u.value(0); err == nil {
			if b, err := pack(l, nil, v, 0); err != nil {
				t.Errorf("%x is not packed again: %v", in, err)
			} else if _, err := (&unpacker{l: l, b: string(b)}).value(0); err != nil && levels(v) <= maxPack { // beyond maxPack, a table key is packed as nil, which cannot be unpacked
				t.Errorf("%x is packed as %x, which is not unpacked: %v", in, b, err)
			}
		}
		parseReply(l, in, 0)
	})
}
