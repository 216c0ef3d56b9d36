// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"encoding/base64"
	"encoding/binary"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
)

// KeyMark is the prefix of every name that KeyName generates for a Java key. Ordinary keys rarely
// start with it, so callers can use it as a quick test.
const KeyMark = "java:"

// classTag precedes the class descriptor of an object, array or enum in a Java stream
// (java.io.ObjectStreamConstants.TC_CLASSDESC).
const classTag = 0x72

// stringMark escapes a String key whose text could be mistaken for the name of another key.
const stringMark = KeyMark + "String:"

// boxNames maps the kind of a boxed primitive key to its short class name, such as 'I' to
// "Integer".
var boxNames = func() map[byte]string {
	m := map[byte]string{}
	for class, kind := range boxKinds {
		m[kind] = strings.TrimPrefix(class, "java.lang.")
	}
	return m
}()

// KeyName returns a text name for a key, for interfaces such as the Redis protocol in which all
// keys are strings:
//
//   - A number or boolean is named with its class, as in java:Integer:42. A Character is shown as
//     the number of its code unit.
//   - Any other object is named java:CLASS:STREAM, where STREAM is its serialized form in unpadded
//     URL-safe base64 (RFC 4648).
//   - A String is its own name. If it looks like one of the names above, it gets the prefix
//     java:String:.
//
// So every text identifies exactly one key, and every key has one name. NamedKey is the inverse.
//
// ok is false for group members, for keys that KeyOf cannot produce, and for objects whose name
// would exceed cache.MaxKey bytes.
func KeyName(key string) (name string, ok bool) {
	if !strings.HasPrefix(key, "\x00") {
		if looksLikeKeyName(key) {
			key = stringMark + key
		}
		return key, true
	}
	kind, text, ok := cache.SplitJavaKey(key)
	if !ok {
		return "", false
	}
	if kind == kindObject {
		name = KeyMark + streamClass(text) + ":" + base64.RawURLEncoding.EncodeToString([]byte(text))
	} else {
		name = KeyMark + boxNames[kind] + ":" + text
	}
	return name, len(name) <= cache.MaxKey && NamedKey(name) == key
}

// NamedKey converts a name returned by KeyName, such as java:Integer:42, back to the key. Any other
// text is returned unchanged.
func NamedKey(name string) string {
	if rest, ok := strings.CutPrefix(name, stringMark); ok && looksLikeKeyName(rest) {
		return rest
	}
	if key, ok := parseKeyName(name); ok {
		return key
	}
	return name
}

// looksLikeKeyName reports whether text has the form of a generated key name, such as
// java:Integer:42 or java:String:java:Integer:42. A String key with such a text needs escaping.
func looksLikeKeyName(text string) bool {
	for ok := true; ok; {
		text, ok = strings.CutPrefix(text, stringMark)
	}
	_, ok := parseKeyName(text)
	return ok
}

// parseKeyName converts the name of a boxed primitive or object key to the key. So that no key has
// two names, it accepts only the canonical text of a number, and only a stream that Java could have
// written.
func parseKeyName(name string) (key string, ok bool) {
	rest, ok := strings.CutPrefix(name, KeyMark)
	i := strings.LastIndexByte(rest, ':')
	if !ok || i < 0 || len(name) > cache.MaxKey {
		return "", false
	}
	class, text := rest[:i], rest[i+1:]
	if class == "String" || strings.Contains(class, ":") { // no class name contains a colon
		return "", false
	}
	if kind, ok := boxKinds["java.lang."+class]; ok {
		p, err := parseBox(kind, text)
		return cache.JavaKey(kind, text), err == nil && boxText(p) == text
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || streamClass(string(b)) != class {
		return "", false
	}
	// Accept the stream only if decoding and encoding it again gives the same bytes.
	v, err := javaser.Decode(b, peerLimits)
	if err != nil {
		return "", false
	}
	key, whole, err := KeyAsWritten(v)
	return key, err == nil && !whole && key == cache.JavaKey(kindObject, string(b))
}

// streamClass returns the name of the first class in a stream, or "object" for streams that
// start with something else.
func streamClass(stream string) string {
	// head is the offset of the class name. It follows the magic and version (4 bytes), the value's
	// tag (1), classTag (1) and the length of the name (2).
	const head = 8
	if len(stream) < head || stream[5] != classTag {
		return "object"
	}
	n := int(binary.BigEndian.Uint16([]byte(stream[6:head])))
	return stream[head:min(head+n, len(stream))]
}

// KeyAsWritten converts a Java key to the cache key under which releases up to 173fc03f stored it.
// Those releases serialized a key object as it was received, including its back references, whereas
// KeyOf uses a canonical form. If v refers to an entire JCS group, whole is true and key is the
// group's name.
func KeyAsWritten(v javaser.Value) (key string, whole bool, err error) {
	return keyOf(v, func(object javaser.Value) (string, error) {
		stream, err := javaser.Encode(object)
		return string(stream), err
	})
}
