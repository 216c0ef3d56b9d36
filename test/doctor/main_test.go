// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"testing"

	"lateral/internal/app/cli"
	"lateral/internal/testutil/program"
)

func TestMain(m *testing.M) { program.Main(m, cli.Main) }
