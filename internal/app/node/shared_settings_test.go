// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node

import (
	"log/slog"
	"strings"
	"testing"

	"lateral/internal/db/settingstore"
)

func TestReplacedSettingIsReportedOnce(t *testing.T) {
	const timeout, fsync = settingstore.ConfigPrefix + "timeout", settingstore.ConfigPrefix + "appendfsync"
	proposals := []settingstore.Entry{{Name: timeout, Value: "300"}, {Name: fsync, Value: "always"}}
	n := &Node{shared: settingstore.New(settingstore.Config{Entries: proposals})}
	var log strings.Builder
	n.local.Log = slog.New(slog.NewTextHandler(&log, nil))
	var reported []string
	for _, e := range []settingstore.Entry{
		{Name: timeout, Value: "10", Version: 5}, {Name: fsync, Value: "no", Version: 6},
		{Name: timeout, Value: "300", Version: 7}, {Name: timeout, Value: "20", Version: 8},
	} {
		n.shared.Merge(settingstore.Change{Entries: []settingstore.Entry{e}})
		reported = n.logReplaced(reported)
	}
	for _, name := range []string{"timeout", "appendfsync"} {
		if times := strings.Count(log.String(), name); times != 1 {
			t.Errorf("%s is named %d times:\n%s", name, times, &log)
		}
	}
}
