// SPDX-License-Identifier: Apache-2.0

// Package restarts checks that clients stay connected while systemd restarts or upgrades the
// packaged service. The tests need Linux, root and LATERAL_FULL=1.
package restarts
