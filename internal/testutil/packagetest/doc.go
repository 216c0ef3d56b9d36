// SPDX-License-Identifier: Apache-2.0

// Package packagetest builds the packages of the working tree, and boots a private systemd in which
// tests can install them.
package packagetest
