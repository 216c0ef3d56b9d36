// SPDX-License-Identifier: Apache-2.0

package hostile

import "fmt"

// Nested returns an array with n levels of single-element arrays nested inside it.
func Nested(n int) *Stream {
	s := New().Array("[Ljava.lang.Object;", 1)
	for range n {
		s.B(tcArray).Ref(0).I32(1)
	}
	return s.B(tcNull)
}

// Tower returns an array with the given number of objects, whose class hierarchy is n classes deep.
func Tower(n, objects int) *Stream {
	s := New().Array("[Ljava.lang.Object;", uint32(objects)).B(tcObject)
	for i := range n {
		s.Class(fmt.Sprint("C", i), plain)
	}
	s.B(tcNull)
	for range objects - 1 {
		s.B(tcObject).Ref(2)
	}
	return s
}

// Handles returns an array of n empty strings. Each string takes only three bytes, but makes the
// reader allocate a handle.
func Handles(n int) *Stream {
	s := New().Array("[Ljava.lang.Object;", uint32(n))
	for range n {
		s.Text("")
	}
	return s
}

// Shared returns a list of n references to the same string of size bytes.
func Shared(n, size int) *Stream {
	s := New().Object("java.util.ArrayList", writes, "Isize").I32(uint32(n)).B(tcBlockData, 4).I32(uint32(n))
	s.B(tcLongString).I64(uint64(size)).B(make([]byte, size)...)
	at := s.Len() - size
	for i := range s.Bytes()[at:] {
		s.Bytes()[at+i] = 'x'
	}
	for range n - 1 {
		s.Ref(2)
	}
	return s.B(tcEndBlockData)
}

// SetBomb returns n levels of nested sets, each of which refers to the next level twice. Java
// computes 2^n hash codes when it reads the stream (Bloch, Effective Java, item 85).
func SetBomb(n int) *Stream {
	s := New()
	s.setOf(n, new(uint32))
	return s
}

// setOf appends a set with n levels nested below it, and returns the set's handle. Each level has
// two elements: the next level, and a list that wraps the next level so that the elements differ.
// next points to the number of the next handle to be assigned.
func (s *Stream) setOf(n int, next *uint32) (handle uint32) {
	if *next == 0 {
		s.Object("java.util.HashSet", writes)
		*next++
	} else {
		s.B(tcObject).Ref(0).B()
	}
	handle = *next
	*next++
	if n == 0 {
		s.B(tcBlockData, 12).I32(16).I32(0x3f400000).I32(0).B(tcEndBlockData)
		return handle
	}
	s.B(tcBlockData, 12).I32(16).I32(0x3f400000).I32(2)
	inner := s.setOf(n-1, next)
	s.pair(inner, next)
	s.B(tcEndBlockData)
	return handle
}

// pair appends a one-element list that refers to the set with handle inner. The list's hash code
// differs from the set's.
func (s *Stream) pair(inner uint32, next *uint32) {
	s.Object("java.util.Collections$SingletonList", plain, "Lelement")
	*next += 3 // one handle each for the class, its field's type, and the object
	s.Ref(inner)
}

// Collisions returns a HashMap with two buckets and n keys that all have the hash code 0. The keys
// are "\0", "\0\0", and so on.
func Collisions(n int) *Stream {
	s := New().Object("java.util.HashMap", writes, "FloadFactor", "Ithreshold").I32(0x3f400000).I32(12).B(tcBlockData, 8).I32(2).I32(uint32(n))
	zero := ""
	for range n {
		zero += "\xc0\x80"
		s.Text(zero).Text("")
	}
	return s.B(tcEndBlockData)
}

const functors = "org.apache.commons.collections.functors."

// TransformerChain returns a stream shaped like ysoserial's CommonsCollections6. In that pattern,
// hashing a set's element queries a lazy map, which runs a chain of transformers ending in
// Runtime.exec.
func TransformerChain() *Stream {
	s := New().Object("java.util.HashSet", writes).B(tcBlockData, 12).I32(1).I32(0x3f400000).I32(1)
	s.Object("org.apache.commons.collections.keyvalue.TiedMapEntry", plain, "Lkey", "Lmap").Text("foo")
	s.Object("org.apache.commons.collections.map.LazyMap", writes, "Lfactory")
	s.Object(functors+"ChainedTransformer", plain, "[iTransformers").Array("[Lorg.apache.commons.collections.Transformer;", 2)
	s.Object(functors+"ConstantTransformer", plain, "LiConstant").B(tcNull)
	s.Object(functors+"InvokerTransformer", plain, "[iArgs", "LiMethodName").B(tcNull).Text("exec")
	return s.Object("java.util.HashMap", writes, "FloadFactor", "Ithreshold").I32(0x3f400000).I32(0).B(tcBlockData, 8).I32(1).I32(0).B(tcEndBlockData, tcEndBlockData, tcEndBlockData)
}

// Handler returns a stream shaped like ysoserial's CommonsCollections1: an annotation invocation
// handler that refers to a lazy map through a proxy.
func Handler() *Stream {
	s := New().Object("sun.reflect.annotation.AnnotationInvocationHandler", plain, "LmemberValues", "Ltype")
	// the proxy has no superclass, and so no inherited fields
	s.B(tcObject, tcProxyClassDesc).I32(1).UTF("java.util.Map").B(tcEndBlockData, tcNull)
	s.Object("org.apache.commons.collections.map.LazyMap", writes, "Lfactory")
	s.Object(functors+"ChainedTransformer", plain, "[iTransformers").B(tcNull)
	return s.B(tcEndBlockData)
}

// Address returns a stream shaped like ysoserial's URLDNS: a map whose key is a URL. Java makes a
// DNS query to compute the URL's hash code.
func Address() *Stream {
	s := New().Object("java.util.HashMap", writes, "FloadFactor", "Ithreshold").I32(0x3f400000).I32(12).B(tcBlockData, 8).I32(16).I32(1)
	s.Object("java.net.URL", writes, "IhashCode", "Iport", "Lauthority", "Lfile", "Lhost", "Lprotocol", "Lref")
	s.I32(0xffffffff).I32(0xffffffff).Text("attacker.example").Text("/").Text("attacker.example").Text("http").B(tcNull, tcEndBlockData)
	return s.Text("x").B(tcEndBlockData)
}
