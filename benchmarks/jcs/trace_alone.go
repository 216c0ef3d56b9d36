// SPDX-License-Identifier: Apache-2.0

//go:build linux && !otter

package main

import "errors"

// rivals is empty without the build tag otter, so that a plain build does not compile a cache for one table.
var rivals []string

func openRival(int) (lookup, func(), error) { return nil, nil, errors.ErrUnsupported }
