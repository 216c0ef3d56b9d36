// SPDX-License-Identifier: Apache-2.0

package jcs

import "lateral/internal/base/javaser"

// KeyAsWritten converts a Java key to the cache key under which releases up to 173fc03f stored it.
// Those releases serialized a key object as it was received, including its back references, whereas
// KeyOf uses a canonical form. If v refers to an entire JCS group, whole is true and key is the
// group's name.
func KeyAsWritten(v javaser.Value) (key string, whole bool, err error) {
	return keyOf(v, func(object javaser.Value) (string, error) {
		stream, err := javaser.Encode(object)
		return string(stream), err
	})
}
