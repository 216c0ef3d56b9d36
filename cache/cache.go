// SPDX-License-Identifier: Apache-2.0

// Package cache has the errors and types that a program needs to use a Lateral node.
package cache

import "lateral/internal/base/cache"

// ErrKey means that a key is invalid.
var ErrKey = cache.ErrKey

// The kinds of events.
const (
	Missed  = cache.Missed
	Written = cache.Written
)
