// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"strings"

	"lateral/cache"
)

// KeyEscape is prepended to Redis keys that are invalid or have a special meaning in JCS: keys that
// are empty, begin with NUL, or end with the separator that turns a removal into a removal by
// prefix.
const KeyEscape = "\x00s"

// ClientKey converts the key under which an element is stored to the key that Redis clients see. ok
// is false if Redis clients cannot address the element, as for members of JCS groups.
func ClientKey(name string) (key string, ok bool) {
	if key, escaped := strings.CutPrefix(name, KeyEscape); escaped {
		return key, true
	}
	if name[0] == 0 || strings.HasPrefix(name, KeyMark) {
		return KeyName(name)
	}
	return name, true
}

// ClientText returns a value as Redis clients read it. A serialized Java value is converted with
// Text if possible. Otherwise the stored bytes are returned.
func ClientText(v cache.Value) string {
	if v.Form == cache.FormJava {
		if text, ok := Text(v); ok {
			return text
		}
	}
	return v.Bytes
}
