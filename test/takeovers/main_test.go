// SPDX-License-Identifier: Apache-2.0

//go:build ci

package takeovers

import (
	"testing"

	"go.uber.org/goleak"

	"lateral/internal/testutil/lab"
)

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	lab.CollectRarely()
	goleak.VerifyTestMain(m)
}
