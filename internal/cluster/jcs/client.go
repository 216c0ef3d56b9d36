// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"strings"

	"lateral/cache"
)

// KeyEscape is the prefix of a Redis client's keys that would otherwise have a special meaning in JCS, or are not
// valid there: those that are empty, begin with NUL, or end with the separator that makes a removal one by prefix.
const KeyEscape = "\x00s"

// ClientKey returns the key by which Redis clients name an element. Members of groups have none.
func ClientKey(name string) (key string, ok bool) {
	if key, escaped := strings.CutPrefix(name, KeyEscape); escaped {
		return key, true
	}
	if name[0] == 0 || strings.HasPrefix(name, KeyMark) {
		return KeyName(name)
	}
	return name, true
}

// ClientText returns a value as Redis clients read it: the Text of a Java value that has one, or else the bytes.
func ClientText(v cache.Value) string {
	if v.Form == cache.FormJava {
		if text, ok := Text(v); ok {
			return text
		}
	}
	return v.Bytes
}
