// SPDX-License-Identifier: Apache-2.0

package javakey

// Variants returns two streams of the key that a stream describes. In the interned one, equal strings and boxed
// primitives are one instance, as literals and small numbers are in Java. Builds up to 173fc03f store a key as Java
// wrote it, which is nearly always one of the two. They differ only if the key holds a value twice.
func Variants(stream string) (canonical, interned string) {
	key, err := decode(stream)
	if err != nil {
		return stream, stream
	}
	canonical, ok := rewrite(key, false)
	if !ok {
		return stream, stream
	}
	interned, ok = rewrite(key, true)
	if !ok {
		return canonical, canonical
	}
	return canonical, interned
}
