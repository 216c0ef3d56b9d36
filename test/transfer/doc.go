// SPDX-License-Identifier: Apache-2.0

// Package transfer tests moving data between Lateral and real Redis and Valkey servers, using
// "lateral import", "lateral backup", MIGRATE and redis-cli. The tests need LATERAL_FULL=1, and
// skip any server that is not installed.
package transfer
