// SPDX-License-Identifier: Apache-2.0

// Package disks tests what a cluster does when its disks are slow, full, damaged or unmounted, and what it
// finds in its files after a restart. The hosts run in virtual time.
package disks
