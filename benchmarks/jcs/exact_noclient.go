// SPDX-License-Identifier: Apache-2.0

//go:build !ci && linux

package main

// hasRespClient is false without the build tag ci, so that a plain build does not compile go-redis for one scenario.
const hasRespClient = false

var respClient func(addr string, wait bool) operation
