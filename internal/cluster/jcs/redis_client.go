// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"strings"

	"lateral/internal/base/cache"
)

// KeyEscape is prepended to Redis keys that cannot be stored as they are: keys that are empty,
// begin with NUL, or end with ":". JCS treats the removal of a key that ends with ":" as the
// removal of all keys with that prefix.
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
