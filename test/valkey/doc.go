// SPDX-License-Identifier: Apache-2.0

// Package valkey runs Valkey's own test suite against a service.
package valkey
