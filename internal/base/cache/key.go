// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"lateral/internal/base/javakey"
)

// Size limits. Decoders also check the lengths in a frame against them before they allocate memory.
const (
	MaxKey    = 64 << 10 // bytes of a key
	MaxRegion = 1 << 10  // bytes of a region name
	MaxGroup  = 32 << 10 // bytes of a group name
	MaxValue  = 64 << 20 // bytes of a value: one frame must hold it

	// maxKeysPerText limits the result of KeysOfText. Every slash in a text may be the end of a
	// group name, so the number of possible keys grows quickly.
	maxKeysPerText = 64
)

// Separator ends a prefix: the removal of a key that ends in it removes every key that begins
// with it (JCS: CompositeCache.NAME_COMPONENT_DELIMITER).
const Separator = ":"

// A key is a string of bytes. Text keys are stored as they are; other kinds begin with a NUL
// byte and a letter, so that they differ from every text key.
const (
	groupMark = "\x00g" // \0 g uvarint(len(group)) group name
	plainMark = "\x00s" // \0 s text: a text key that itself begins with NUL, or see EscapeKey
	javaMark  = "\x00j" // \0 j kind text: a Java key other than a String, see JavaKey
	floorMark = "\x00f" // \0 f op name: the removal of many elements
)

// FloorKey returns the key of a range tombstone, which records the removal of many elements:
// op is RemoveAll, RemoveGroup (name is the group), Remove (name is a prefix) or RemoveTag
// (name is the tag).
func FloorKey(op Op, name string) string { return floorMark + string(rune(op)) + name }

// SplitFloor splits a FloorKey; ok is false for every other key.
func SplitFloor(key string) (op Op, name string, ok bool) {
	rest, ok := strings.CutPrefix(key, floorMark)
	if !ok || rest == "" {
		return 0, "", false
	}
	switch op := Op(rest[0]); op {
	case RemoveAll, RemoveGroup, Remove, RemoveTag:
		return op, rest[1:], true
	}
	return 0, "", false
}

// PlainKey returns the stored key for a text key. It is the text itself, unless that begins with
// NUL and must be escaped.
func PlainKey(text string) string {
	if strings.HasPrefix(text, "\x00") {
		return plainMark + text
	}
	return text
}

// JavaKey returns the stored key for a Java object other than a String. kind is the letter that
// identifies the Java type, such as 'I' for Integer. text is the object's readable form or its
// serialized bytes.
func JavaKey(kind byte, text string) string { return javaMark + string(rune(kind)) + text }

// SplitJavaKey splits a JavaKey; ok is false for every other key.
func SplitJavaKey(key string) (kind byte, text string, ok bool) {
	rest, ok := strings.CutPrefix(key, javaMark)
	if !ok || rest == "" {
		return 0, "", false
	}
	return rest[0], rest[1:], true
}

// javaKinds maps the kinds of JavaKey that have readable text to their Java types. For all other
// kinds, the text is a Java object stream.
var javaKinds = map[byte]string{'B': "Byte", 'C': "Character", 'D': "Double", 'F': "Float", 'I': "Integer", 'J': "Long", 'S': "Short", 'Z': "Boolean"}

// GroupKey returns the key of a name in a group (JCS: engine.control.group.GroupAttrName).
func GroupKey(group, name string) string {
	b := make([]byte, 0, len(groupMark)+binary.MaxVarintLen32+len(group)+len(name))
	b = append(b, groupMark...)
	b = binary.AppendUvarint(b, uint64(len(group)))
	b = append(b, group...)
	return string(append(b, name...))
}

// KeyInGroup builds the internal key for a key's text and optional group. No text can be mistaken for
// another kind of key, such as a group key or a Java key.
func KeyInGroup(text, group string) string {
	if group != "" {
		return GroupKey(group, text)
	}
	return PlainKey(text)
}

// SplitGroup splits a group key; ok is false for every other key.
func SplitGroup(key string) (group, name string, ok bool) {
	rest, ok := strings.CutPrefix(key, groupMark)
	if !ok {
		return "", "", false
	}
	n, width := binary.Uvarint([]byte(rest[:min(len(rest), binary.MaxVarintLen32)]))
	if width <= 0 || n > uint64(len(rest)-width) {
		return "", "", false
	}
	rest = rest[width:]
	return rest[:n], rest[n:], true
}

// IsPrefix reports whether removing key removes all keys that begin with it.
func IsPrefix(key string) bool {
	return strings.HasSuffix(key, Separator) && !strings.HasPrefix(key, "\x00")
}

// NeedsEscape reports whether a key cannot be stored as it is, because it is empty or would stand for a
// prefix. Redis clients write such keys, for example when an ID is missing.
func NeedsEscape(key string) bool { return key == "" || IsPrefix(key) }

// EscapeKey returns the stored key for an application's key. Only a key that NeedsEscape is changed.
func EscapeKey(key string) string {
	if NeedsEscape(key) {
		return plainMark + key
	}
	return key
}

// UnescapeKey is the inverse of EscapeKey.
func UnescapeKey(stored string) string {
	if key, escaped := strings.CutPrefix(stored, plainMark); escaped && NeedsEscape(key) {
		return key
	}
	return stored
}

// HasPrefix reports whether RemovePrefix removes a stored key.
func HasPrefix(stored, prefix string) bool { return strings.HasPrefix(UnescapeKey(stored), prefix) }

// TextKey is the inverse of PlainKey and EscapeKey.
func TextKey(key string) string { return strings.TrimPrefix(key, plainMark) }

// KeyText returns a key in readable form: groups as "group/name", and a Java object by its class and fields, as in
// java:com.example.Key{id=3}.
func KeyText(key string) string {
	if g, n, ok := SplitGroup(key); ok {
		return g + "/" + KeyText(n)
	}
	if kind, text, ok := SplitJavaKey(key); ok {
		if name := javaKinds[kind]; name != "" {
			return text + " (" + name + ")"
		}
		return javakey.Name(text)
	}
	return TextKey(key)
}

// KeysOfText is the inverse of [KeyText]: it returns all stored keys whose readable form is the
// given text. It returns nil if there are too many. It also returns nil if the text may be the name
// of a Java object, because such a key cannot be rebuilt from its name.
func KeysOfText(text string) (keys []string) {
	if javakey.IsName(text) {
		return nil
	}
	// Collect the candidates: a text key, a boxed Java primitive such as "3 (Integer)", and a group
	// key for each slash.
	keys = []string{text, plainMark + text}
	for kind, name := range javaKinds {
		if of, ok := strings.CutSuffix(text, " ("+name+")"); ok {
			keys = append(keys, JavaKey(kind, of))
		}
	}
	for i := range text {
		if text[i] != '/' {
			continue
		}
		names := KeysOfText(text[i+1:])
		if names == nil || len(keys)+len(names) > maxKeysPerText {
			return nil
		}
		for _, name := range names {
			keys = append(keys, GroupKey(text[:i], name))
		}
	}
	// Keep only the candidates whose readable form is exactly the given text.
	return slices.DeleteFunc(keys, func(k string) bool { return KeyText(k) != text })
}

// KeyPattern returns a function that reports whether a key matches a pattern: a regular
// expression that must match the whole KeyText; "" matches every key (JCS:
// KeyMatcherPatternImpl).
func KeyPattern(pattern string) (matches func(key string) bool, err error) {
	if pattern == "" {
		return func(string) bool { return true }, nil
	}
	// Compile the pattern on its own first, because an invalid one such as "a)|(b" would become
	// valid inside the parentheses below.
	re, err := regexp.Compile(pattern)
	if err == nil {
		re, err = regexp.Compile(`\A(?s:` + pattern + `)\z`)
	}
	if err != nil {
		return nil, fmt.Errorf("pattern %q: %w; patterns are regular expressions over the whole key, like user:.*", pattern, err)
	}
	return func(key string) bool { return re.MatchString(KeyText(key)) }, nil
}

// IsJavaObjectKey reports whether a key, or its name within its group, is a serialized Java object.
func IsJavaObjectKey(key string) bool {
	if _, name, grouped := SplitGroup(key); grouped {
		key = name
	}
	kind, _, _ := SplitJavaKey(key)
	return kind == javakey.Kind
}
