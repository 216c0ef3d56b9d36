// SPDX-License-Identifier: Apache-2.0

// Package doctor tests "lateral doctor" end to end. Each test misconfigures a host, checks that the
// doctor reports the cause, and applies the suggested fix exactly as printed.
package doctor
