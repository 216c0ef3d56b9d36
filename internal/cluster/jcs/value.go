// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"lateral/internal/base/cache"
	"lateral/internal/base/javakey"
	"lateral/internal/base/javaser"
)

// ValueOf converts a Java value to a cache value. A String that is valid Unicode is stored as its
// text, and a byte[] as its bytes. Anything else is stored as a self-contained Java stream, which
// Read and Tree can decode.
func ValueOf(v javaser.Value) (cache.Value, error) {
	switch v := v.(type) {
	case *javaser.String:
		if utf8.ValidString(v.S) {
			return cache.Value{Bytes: v.S}, nil
		}
	case *javaser.Array:
		if v.Class.Name == "[B" {
			return cache.Value{Bytes: string(v.Prim), Form: cache.FormByteArray}, nil
		}
	}
	b, err := javaser.Encode(v)
	return cache.Value{Bytes: string(b), Form: cache.FormJava}, err
}

// ErrForm is returned for a value without a counterpart in Java.
var ErrForm = errors.New("a Redis hash has no equivalent in Java")

// ErrKey is returned for a key that is not a valid Java String.
var ErrKey = errors.New("a key that is not UTF-8 cannot be a Java String")

// Java converts a cache value to a Java value that can be sent to a peer. Plain bytes become a
// String if they are valid UTF-8, and otherwise a byte[].
//
// The error wraps ErrForm if Java has no counterpart for the value. It wraps a javaser.DeniedError
// if the value contains a class on JCS's deny list, because receiving such a class would kill the
// listener of a JCS 3.2.1 node for all its peers.
func Java(v cache.Value) (javaser.Value, error) { return javaOf(v, peerLimits) }

// decodeUnfiltered converts a cache value to a Java value without applying the class deny list. Use
// it only for values that are inspected locally and not sent to peers.
func decodeUnfiltered(v cache.Value) (javaser.Value, error) { return javaOf(v, javaser.Limits{}) }

func javaOf(v cache.Value, l javaser.Limits) (javaser.Value, error) {
	switch v.Form {
	case cache.FormBytes:
		if utf8.ValidString(v.Bytes) {
			return &javaser.String{S: v.Bytes}, nil
		}
		return javaser.Of([]byte(v.Bytes))
	case cache.FormByteArray:
		return javaser.Of([]byte(v.Bytes))
	case cache.FormJava:
		return javaser.Decode([]byte(v.Bytes), l)
	}
	return nil, ErrForm
}

// Read converts a serialized Java value to a plain Go value, as described at javaser.Plain. ok is
// false for objects of classes that javaser.Plain does not support. A value in any other form,
// including text, is returned as a []byte.
func Read(v cache.Value) (p any, ok bool) {
	if v.Form != cache.FormJava {
		return []byte(v.Bytes), true
	}
	j, err := decodeUnfiltered(v)
	if err != nil {
		return nil, false
	}
	return javaser.Plain(j, len(v.Bytes))
}

// Make converts a Go value of a type that javaser.Of accepts to a cache value. A string is stored
// as text, and a []byte as a Java byte[]. Read converts the value back, but returns text as a
// []byte.
func Make(p any) (cache.Value, error) {
	j, err := javaser.Of(p)
	if err != nil {
		return cache.Value{}, err
	}
	return ValueOf(j)
}

// Tree formats a serialized Java value in a human-readable form. Other values are returned
// unchanged.
func Tree(v cache.Value) string {
	if v.Form != cache.FormJava {
		return v.Bytes
	}
	j, err := decodeUnfiltered(v)
	if err != nil {
		return "not readable: " + err.Error()
	}
	return javaser.Tree(j)
}

// Hash returns the hashCode that a Java node would compute for the value. ok is false if the hash
// cannot be computed without the code of the value's class.
func Hash(v cache.Value) (int32, bool) {
	if v.Form == cache.FormBytes && utf8.ValidString(v.Bytes) {
		return javaser.HashString(v.Bytes), true
	}
	j, err := decodeUnfiltered(v)
	if err != nil {
		return 0, false
	}
	return javaser.Hash(j, len(v.Bytes))
}

// kindObject is the type code in cache.JavaKey for keys that are neither Strings nor boxed
// primitives. Such a key is stored as its serialized stream.
const kindObject = javakey.Kind

// boxKinds maps the class of each boxed primitive to its cache.JavaKey kind.
var boxKinds = map[string]byte{"java.lang.Byte": 'B', "java.lang.Character": 'C', "java.lang.Double": 'D', "java.lang.Float": 'F',
	"java.lang.Integer": 'I', "java.lang.Long": 'J', "java.lang.Short": 'S', "java.lang.Boolean": 'Z'}

// KeyOf converts a Java key to its canonical cache key. A String becomes its text, so that Go and
// Redis clients see the same key. A group member becomes a cache.GroupKey. If v refers to an entire
// group, whole is true and key is the group's name.
func KeyOf(v javaser.Value) (key string, whole bool, err error) { return keyOf(v, javakey.Canonical) }

// A keyEncoder serializes a key object to the stream under which it is stored.
type keyEncoder func(javaser.Value) (string, error)

func keyOf(v javaser.Value, encode keyEncoder) (key string, whole bool, err error) {
	if o, ok := v.(*javaser.Object); ok && GenerationOf(o.Class.Name) != nil {
		return groupKey(o, encode)
	}
	key, err = simpleKey(v, encode)
	return key, false, err
}

// groupKey converts a JCS GroupId or GroupAttrName to a cache key. whole is true for a GroupId, and
// for a GroupAttrName without a member name.
func groupKey(o *javaser.Object, encode keyEncoder) (key string, whole bool, err error) {
	f := fieldReader{o}
	switch o.Class.Name[len(GenerationOf(o.Class.Name).Root)+1:] {
	case tGroup:
		name, ok := f.value("groupName").(*javaser.String)
		if !ok {
			return "", false, fmt.Errorf("%w: a group without a name", ErrProtocol)
		}
		return name.S, true, nil
	case "engine.control.group.GroupAttrName":
		id, err := expectObject(f.value("groupId"), tGroup)
		if err != nil {
			return "", false, err
		}
		group, _, err := groupKey(id, encode)
		if err != nil {
			return "", false, err
		}
		attr := f.value("attrName")
		if attr == nil {
			return group, true, nil
		}
		name, err := simpleKey(attr, encode)
		return cache.GroupKey(group, name), false, err
	}
	return "", false, fmt.Errorf("%w: a key of class %.100q", ErrProtocol, o.Class.Name)
}

func simpleKey(v javaser.Value, encode keyEncoder) (string, error) {
	switch v := v.(type) {
	case nil:
		return "", fmt.Errorf("%w: a key that is null", ErrProtocol)
	case *javaser.String:
		return cache.PlainKey(v.S), nil
	case *javaser.Object:
		if kind, ok := boxKinds[v.Class.Name]; ok {
			if p, ok := javaser.Scalar(v); ok {
				return cache.JavaKey(kind, boxText(p)), nil
			}
		}
	}
	stream, err := encode(v)
	return cache.JavaKey(kindObject, stream), err
}

func boxText(p any) string {
	switch p := p.(type) {
	case float32:
		return strconv.FormatFloat(float64(p), 'g', -1, 32)
	case float64:
		return strconv.FormatFloat(p, 'g', -1, 64)
	}
	return fmt.Sprint(p)
}

// JavaKey converts a cache key to a Java key, using the group classes of generation g. It is the
// inverse of KeyOf.
func (g *Generation) JavaKey(region, key string) (javaser.Value, error) {
	if group, name, ok := cache.SplitGroup(key); ok {
		v, err := javaSimpleKey(name)
		if err != nil {
			return nil, err
		}
		return g.GroupKey(&javaser.String{S: region}, group, v), nil
	}
	return javaSimpleKey(key)
}

// JavaGroup returns the key that removes a whole group when it is sent in a Remove message of
// generation g.
func (g *Generation) JavaGroup(region, group string) javaser.Value {
	name := &javaser.String{S: region}
	if g.usesEnums {
		return g.GroupKey(name, group, nil)
	}
	return g.GroupID(name, group)
}

func javaSimpleKey(key string) (javaser.Value, error) {
	kind, text, ok := cache.SplitJavaKey(key)
	if !ok {
		// An escaped key that ends in ":" is a single key, which JCS would take for a prefix.
		text := cache.TextKey(key)
		if !javaser.Representable(text) || text != key && strings.HasSuffix(text, cache.Separator) {
			return nil, fmt.Errorf("%w: %.40q", ErrKey, text)
		}
		return &javaser.String{S: text}, nil
	}
	if kind == kindObject {
		return javaser.Decode([]byte(text), peerLimits)
	}
	p, err := parseBox(kind, text)
	if err != nil {
		return nil, fmt.Errorf("key %.40q: %w", cache.KeyText(key), err)
	}
	return javaser.Of(p)
}

// parseBox parses the text of a boxed primitive. kind is the JVM type code, such as 'I' for
// Integer.
func parseBox(kind byte, text string) (any, error) {
	bits := map[byte]int{'B': 8, 'S': 16, 'I': 32, 'J': 64, 'C': 16, 'F': 32, 'D': 64}[kind]
	switch kind {
	case 'Z':
		return strconv.ParseBool(text)
	case 'F', 'D':
		f, err := strconv.ParseFloat(text, bits)
		if kind == 'F' {
			return float32(f), err
		}
		return f, err
	case 'C':
		n, err := strconv.ParseUint(text, 10, bits)
		return javaser.Char(n), err
	}
	if bits == 0 {
		return nil, fmt.Errorf("unknown kind %q", kind)
	}
	n, err := strconv.ParseInt(text, 10, bits)
	switch kind {
	case 'B':
		return int8(n), err
	case 'S':
		return int16(n), err
	case 'I':
		return int32(n), err
	}
	return n, err
}
