// SPDX-License-Identifier: Apache-2.0

// Package released upgrades a running cluster from the latest release to the working tree, one host
// at a time. It builds the release from the git history, so it needs a clone that contains the
// release's commit, and LATERAL_FULL=1 and root on Linux.
//
// The test checks results by reading data back. It waits for conditions, never for a fixed time, and
// the services have long timeouts, so the outcome does not depend on the machine's speed.
//
// Package test/formats checks that the stored data of all releases can be opened.
package released
