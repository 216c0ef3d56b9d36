// SPDX-License-Identifier: Apache-2.0

// Package exact tests regions with Mode=exact in real processes, on hosts that are network
// namespaces. LATERAL_FULL=1 runs the tests. LATERAL_EXACT_TIME, such as 2h, prolongs TestFaults.
// TestQueues needs LATERAL_EXACT_QUEUES=DIR, after:
//
//	apt-get install ruby-sidekiq
//	pip install --target DIR/py 'celery[redis]' rq
//	npm install --prefix DIR/node bullmq ioredis
package exact
