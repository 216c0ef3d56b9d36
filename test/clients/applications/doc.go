// SPDX-License-Identifier: Apache-2.0

// Package applications checks that whole web applications survive the loss of any one machine with
// their clients' default timeouts. The tests need Linux, root, LATERAL_FULL=1 and the packages of
// ".ci/run install". WordPress also needs the plugin that ".ci/run checkouts" fetches.
//
// Each test sets up two hosts and a witness with "lateral invite", "lateral join" and a password,
// and otherwise leaves Lateral's settings alone. The application runs on both hosts, and uses the
// local Lateral. A fourth machine, which never fails, runs HAProxy, the visitors, and WordPress's
// MariaDB. As the guide recommends, HAProxy checks a URL of the application that sends a PING.
//
// Visitors log in, and then keep reading and replacing a note, while the replica, the primary and
// the witness lose power in turn and return. A test fails if:
//
//   - a request fails, unless HAProxy sent it to the machine that lost power
//   - a visitor is logged out
//   - a visitor reads a note that an acknowledged write has replaced
//   - a Sidekiq job is lost or runs twice
//
// Sidekiq removes a job from Redis before it runs the job, so it loses the jobs of a dead worker on
// any server. [TestRails] explains how it tells those jobs from jobs that Lateral has lost.
//
// The flag -rounds sets how often each role loses power, and -program tests another build:
//
//	LATERAL_FULL=1 go test -tags ci -v ./test/clients/applications -rounds 10 -program /usr/bin/lateral -timeout 2h
package applications
