// SPDX-License-Identifier: Apache-2.0

package javakey

// Variants returns two streams for the key in stream: the canonical one, and an interned one in
// which equal strings and boxed primitives share an instance, as literals and small numbers do in
// Java. They differ only if the key contains a value twice. The files of releases up to 173fc03f have a
// key as Java wrote it, which is nearly always one of the two.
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
