// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"testing"

	"lateral/internal/testutil/redistest"
)

func TestEveryLoneRequestIsAnswered(t *testing.T) {
	job := new(requestsJob)
	execute(t, job, "-servers", redistest.Redis8.Program(t), "-rounds", "1", "-time", "5ms")
	if rows := len(job.table) - 1; rows != len(loneRequests) {
		t.Errorf("%d rows for %d requests", rows, len(loneRequests))
	}
}
