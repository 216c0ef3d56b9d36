// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
)

// ForeignClasses returns the names of the non-JDK classes that a key and its value use. Only Java nodes
// whose application includes these classes can deserialize the element. At most maxForeign names
// are returned, in stream order.
func ForeignClasses(key string, v cache.Value) []string {
	f := foreignClassFinder{visited: map[javaser.Value]bool{}}
	if kind, text, ok := cache.SplitJavaKey(elementName(key)); ok && kind == kindObject {
		if j, err := javaser.Decode([]byte(text), javaser.Limits{}); err == nil {
			f.visit(j, 0)
		}
	}
	if v.Form == cache.FormJava {
		if j, err := decodeUnfiltered(v); err == nil {
			f.visit(j, 0)
		}
	}
	return f.names
}

// IsTyped reports whether Java sees the key as something other than a String. For a group member it
// checks the key within the group.
func IsTyped(key string) bool {
	_, _, typed := cache.SplitJavaKey(elementName(key))
	return typed
}

// IsObject reports whether Java sees the key as an object other than a String or boxed primitive.
// For a group member it checks the key within the group.
func IsObject(key string) bool {
	kind, _, _ := cache.SplitJavaKey(elementName(key))
	return kind == kindObject
}

// ObjectOf returns the Java value of a key, without its group.
func ObjectOf(key string) (javaser.Value, error) { return javaSimpleKey(elementName(key)) }

// elementName returns a key without its group.
func elementName(key string) string {
	if _, name, ok := cache.SplitGroup(key); ok {
		return name
	}
	return key
}

// maxForeign is the largest number of classes returned for one value.
const maxForeign = 8

// A foreignClassFinder walks a Java object graph and collects the names of non-JDK classes.
type foreignClassFinder struct {
	visited map[javaser.Value]bool
	names   []string
}

func (f *foreignClassFinder) addClass(c *javaser.Class) {
	if c == nil || len(f.names) == maxForeign {
		return
	}
	name := c.Name
	if c.Proxy != nil {
		name = "proxy of " + strings.Join(c.Proxy, ", ")
	}
	if !isJDKClass(strings.TrimLeft(name, "[")) && !slices.Contains(f.names, name) {
		f.names = append(f.names, name)
	}
}

// isJDKClass reports whether a class is available in every JVM, because it is in a java.* package
// or is a primitive type code. The caller strips the leading "[" of array classes.
func isJDKClass(name string) bool {
	return len(name) < 2 || strings.HasPrefix(name, "java.") || strings.HasPrefix(name, "Ljava.")
}

func (f *foreignClassFinder) visit(v javaser.Value, depth int) {
	if depth > javaser.DefaultDepth || len(f.names) == maxForeign {
		return
	}
	switch v := v.(type) {
	case *javaser.Object:
		if f.visited[v] {
			return
		}
		f.visited[v] = true
		f.addClass(v.Class)
		for i := range v.Parts {
			f.visitAll(v.Parts[i].Refs, depth)
			f.visitAll(v.Parts[i].Custom, depth)
		}
	case *javaser.Array:
		if !f.visited[v] {
			f.visited[v] = true
			f.addClass(v.Class)
			f.visitAll(v.Refs, depth)
		}
	case *javaser.Enum:
		f.addClass(v.Class)
	case *javaser.ClassRef:
		f.addClass(v.Class)
	}
}

func (f *foreignClassFinder) visitAll(vs []javaser.Value, depth int) {
	for _, v := range vs {
		f.visit(v, depth+1)
	}
}
