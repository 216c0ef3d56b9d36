// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node

import (
	"log/slog"
	"strings"
	"testing"

	"lateral/internal/db/shared"
)

func TestReplacedSettingIsReportedOnce(t *testing.T) {
	const timeout, fsync = shared.ConfigPrefix + "timeout", shared.ConfigPrefix + "appendfsync"
	proposals := []shared.Entry{{Name: timeout, Value: "300"}, {Name: fsync, Value: "always"}}
	n := &Node{shared: shared.New(shared.Config{Entries: proposals})}
	var log strings.Builder
	n.local.Log = slog.New(slog.NewTextHandler(&log, nil))
	var reported []string
	for _, e := range []shared.Entry{
		{Name: timeout, Value: "10", Version: 5}, {Name: fsync, Value: "no", Version: 6},
		{Name: timeout, Value: "300", Version: 7}, {Name: timeout, Value: "20", Version: 8},
	} {
		n.shared.Merge(shared.Change{Entries: []shared.Entry{e}})
		reported = n.logReplaced(reported)
	}
	for _, name := range []string{"timeout", "appendfsync"} {
		if times := strings.Count(log.String(), name); times != 1 {
			t.Errorf("%s is named %d times:\n%s", name, times, &log)
		}
	}
}
