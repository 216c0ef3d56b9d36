// SPDX-License-Identifier: Apache-2.0

// Package exact tests regions with Mode=exact in real processes, on hosts that are network
// namespaces. LATERAL_FULL=1 runs the tests. The flag -duration, such as 2h, prolongs TestFaults.
// TestQueues needs Celery, RQ, Sidekiq and BullMQ, which ".ci/run full install" provides.
package exact
