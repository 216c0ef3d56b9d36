// SPDX-License-Identifier: Apache-2.0

// Package systemd takes the Debian package from installation to removal under a real systemd. The
// tests need Linux, root and LATERAL_FULL=1.
package systemd
