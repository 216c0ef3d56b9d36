// SPDX-License-Identifier: Apache-2.0

package jcs

import "lateral/javaser"

// KeyAsWritten returns the key under which builds up to 173fc03f store a Java key: an object keeps its shared references.
func KeyAsWritten(v javaser.Value) (key string, whole bool, err error) {
	return keyOf(v, func(object javaser.Value) (string, error) {
		stream, err := javaser.Encode(object)
		return string(stream), err
	})
}
