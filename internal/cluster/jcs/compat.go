// SPDX-License-Identifier: Apache-2.0

package jcs

import "lateral/javaser"

// KeyAsWritten converts a Java key to the cache key that releases up to 173fc03f use. A key object
// is serialized as it was received, with its shared references, instead of in canonical form. The
// results have the same meaning as in KeyOf.
func KeyAsWritten(v javaser.Value) (key string, whole bool, err error) {
	return keyOf(v, func(object javaser.Value) (string, error) {
		stream, err := javaser.Encode(object)
		return string(stream), err
	})
}
