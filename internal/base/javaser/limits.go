// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The kinds of error that this package reports. Test for them with errors.Is.
var (
	ErrFormat    = errors.New("not a Java object stream")        // the input is damaged or in another format
	ErrLimit     = errors.New("too large a Java object stream")  // the input exceeds a limit
	ErrValue     = errors.New("not a value of Java's")           // a value cannot be encoded
	ErrForgotten = errors.New("it refers to what was forgotten") // a value refers to one evicted because of Limits.Retained
	ErrDenied    = errors.New("a class that is refused")         // the input has a class listed in Limits.Deny
)

// Limits bounds the resources that decoding a stream can use. The limits are checked before memory
// is allocated for a length that the stream declares. A zero field selects the default.
type Limits struct {
	// Depth is the maximum nesting depth of values. Java itself overflows its stack at a few
	// thousand levels.
	Depth int
	// Memory is the maximum size of one decoded top-level value, in bytes of Go memory. This is
	// typically a few times its encoded size.
	Memory int
	// Retained is the maximum memory, in bytes, for earlier values that later ones may refer back
	// to. It matters for writers that never reset their stream, such as JCS 2. Above the limit, the
	// oldest values that have never been referred to are forgotten, strings last. A later reference
	// to a forgotten value fails with ErrForgotten.
	Retained int
	// Deny lists prefixes of class names that must not occur in a stream. A matching class fails
	// the stream with ErrDenied. Such classes are harmless to this package, but the value may be
	// passed on to a JVM that would instantiate them.
	Deny []string
}

// A DeniedError reports a class that matches Limits.Deny. It wraps ErrDenied.
type DeniedError struct{ Class string }

func (e *DeniedError) Error() string { return fmt.Sprintf("%v: %.100q", ErrDenied, e.Class) }

// Unwrap returns ErrDenied.
func (e *DeniedError) Unwrap() error { return ErrDenied }

// denies reports whether a class, or the element class of an array, matches l.Deny.
func (l *Limits) denies(class string) bool {
	class = strings.TrimLeft(class, "[")
	return slices.ContainsFunc(l.Deny, func(p string) bool { return strings.HasPrefix(class, p) || strings.HasPrefix(class, "L"+p) })
}

// The defaults for Limits, and further limits that are not configurable.
const (
	DefaultDepth    = 256
	DefaultMemory   = 256 << 20 // fits a 64 MiB value, both as bytes and as a tree
	DefaultRetained = 64 << 20  // about a million small values

	maxSupers         = 64       // superclasses per class; even Swing classes have only nine
	maxFields         = 4096     // fields per class; the class file format allows 65,535
	initialAllocLimit = 64 << 10 // bytes allocated for a declared length before its data arrives
	// maxDepth limits the nesting depth when encoding. It exceeds DefaultDepth because back
	// references can make a decoded value deeper than the nesting in its stream.
	maxDepth = 1 << 10
)

// Approximate memory overhead in bytes, which is charged to Limits.Memory in addition to the data
// itself.
const (
	costNode  = 64 // an object, a string, an array, a class
	costPart  = 112
	costField = 48
	costSlot  = 16 // a reference
	// costGrown is the cost of a reference in a growing slice, which may have twice the capacity
	// needed.
	costGrown = 32
)

func (l Limits) orDefaults() Limits {
	l.Depth = cmp.Or(l.Depth, DefaultDepth)
	l.Memory = cmp.Or(l.Memory, DefaultMemory)
	l.Retained = cmp.Or(l.Retained, DefaultRetained)
	return l
}
