// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"encoding/base64"
	"encoding/binary"
	"strings"

	"lateral/cache"
	"lateral/javaser"
)

// KeyMark is the prefix of all names that KeyName creates, and of few other texts.
const KeyMark = "java:"

// classTag precedes the class of an object, array or enum
// (java.io.ObjectStreamConstants.TC_CLASSDESC).
const classTag = 0x72

// stringMark is the prefix for a String that would otherwise be taken for another key's name.
const stringMark = KeyMark + "String:"

// boxNames are the classes of keys that are a number or boolean, by kind.
var boxNames = func() map[byte]string {
	m := map[byte]string{}
	for class, kind := range boxKinds {
		m[kind] = strings.TrimPrefix(class, "java.lang.")
	}
	return m
}()

// KeyName returns the name of a key for interfaces in which all keys are texts. A number or
// boolean is java:Integer:42, with the name of its class; a Character has the number of its
// code unit. Any other object is java:CLASS:STREAM, with its stream in base64 (RFC 4648, URL,
// unpadded). A String is its text, but one that looks like such a name is java:String:NAME. So
// every text names exactly one key, and every key has one name.
//
// ok is false for keys of groups, for keys that KeyOf does not return, and for objects whose
// name would have more than cache.MaxKey bytes. NamedKey is the inverse.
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

// NamedKey returns the key with a name. A text that begins with NUL is not a name and is
// returned as it is.
func NamedKey(name string) string {
	if rest, ok := strings.CutPrefix(name, stringMark); ok && looksLikeKeyName(rest) {
		return rest
	}
	if key, ok := parseKeyName(name); ok {
		return key
	}
	return name
}

// looksLikeKeyName reports whether a text is the name of a key other than the text itself.
func looksLikeKeyName(text string) bool {
	for ok := true; ok; {
		text, ok = strings.CutPrefix(text, stringMark)
	}
	_, ok := parseKeyName(text)
	return ok
}

// parseKeyName returns the key for a name that is not a String's. It accepts only the canonical
// text of a number and a stream that Java could have written.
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
	const head = 8 // magic, version, a tag, the tag of the class, the length of its name
	if len(stream) < head || stream[5] != classTag {
		return "object"
	}
	n := int(binary.BigEndian.Uint16([]byte(stream[6:head])))
	return stream[head:min(head+n, len(stream))]
}
