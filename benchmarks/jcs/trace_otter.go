// SPDX-License-Identifier: Apache-2.0

//go:build linux && otter

package main

import "github.com/maypok86/otter/v2"

// rivals are the other caches of the scenario trace.
var rivals = []string{"otter"}

func openRival(capacity int) (_ lookup, closeCache func(), _ error) {
	c, err := otter.New(&otter.Options[string, string]{MaximumSize: capacity})
	return func(key string) (bool, error) {
		_, hit := c.GetIfPresent(key)
		if !hit {
			c.Set(key, hundredBytes)
		}
		return hit, nil
	}, func() { c.StopAllGoroutines() }, err
}
