// SPDX-License-Identifier: Apache-2.0

package service

import (
	"log/slog"
	"strings"
	"testing"

	"lateral/internal/base/textfmt"
)

// The text log of a Redis user has neither the terms nor the names of JCS.
func TestLogHasTheWordsOfRedis(t *testing.T) {
	var out strings.Builder
	newLog("text", &out, slog.LevelInfo, textfmt.Redis).Info("mesh complete", "nodes", 2, "region", "RespDB0")
	if want := `msg="all links are up" hosts=2 database=0`; !strings.Contains(out.String(), want) {
		t.Errorf("log = %q, want %q", out.String(), want)
	}
}
