// SPDX-License-Identifier: Apache-2.0

// Package transfer moves data between real servers of Redis and Valkey and the program, by lateral import,
// lateral backup, MIGRATE and redis-cli. Its tests are part of the full suite, and skip a server that
// is not installed.
package transfer
