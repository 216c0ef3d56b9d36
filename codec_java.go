// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/collection"
)

// Java is the codec for values that are shared with Java nodes. Put converts Go types to Java types
// as follows:
//
//	string                  String
//	[]byte                  byte[]
//	bool                    Boolean
//	int8 to int64           Byte to Long
//	int                     Integer, or Long if it does not fit
//	float32, float64        Float, Double
//	time.Time               Date
//	time.Duration           Duration
//	[]any                   ArrayList
//	map[string]any          HashMap
//	JavaSet                 HashSet
//	JavaMap                 HashMap
//	JavaChar                Character
//
// Get converts in the opposite direction. It returns every Java map as a [JavaMap], and every
// list as a []any. For an object that has no Go counterpart, the error wraps [ErrJava].
var Java Codec[any] = &javaCodec{}

// The Go types of the Java values that have no counterpart in the standard library.
type (
	// A JavaSet is a []any that holds the members of a java.util.Set.
	JavaSet = javaser.Set
	// A JavaMap is a []JavaEntry that holds the entries of a java.util.Map.
	JavaMap = javaser.Map
	// A JavaEntry has the fields Key and Value, both of type any.
	JavaEntry = javaser.Entry
	// A JavaChar is a java.lang.Character: one UTF-16 code unit.
	JavaChar = javaser.Char
)

// ErrJava means that a value is a Java object which the [Java] codec cannot convert to a Go value.
var ErrJava = errors.New("an object of a class that is not part of Java's standard library")

type javaCodec struct{}

func (*javaCodec) Append(b []byte, v any) ([]byte, error) {
	val, err := jcs.Make(v)
	return append(b, val.Bytes...), err
}

func (j *javaCodec) Decode(s string) (any, error) { return j.read(cache.Value{Bytes: s}) }

func (*javaCodec) read(v cache.Value) (any, error) {
	switch {
	case collection.KindOf(&v) != collection.None:
		return nil, fmt.Errorf("a %s written by a Redis client has no equivalent in Java", collection.KindOf(&v))
	case v.Form == cache.FormBytes && utf8.ValidString(v.Bytes):
		return v.Bytes, nil
	}
	p, ok := jcs.Read(v)
	if !ok {
		return nil, ErrJava
	}
	return p, nil
}

// javaText converts a Java value to text for the Text codec. If the value has no text form, it
// returns the serialized bytes.
func javaText(v cache.Value) string {
	if s, ok := jcs.Text(v); ok {
		return s
	}
	return v.Bytes
}
