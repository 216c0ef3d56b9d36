// SPDX-License-Identifier: Apache-2.0

package service

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

func TestFaultsAreLoggedOnce(t *testing.T) {
	limit := cache.Fault{Kind: cache.FaultSettings, Region: "R", Key: "MaxObjects", Text: "1 or 2"}
	replicas := cache.Fault{Kind: cache.FaultUnwritable, Region: "R", Text: "too few replicas"}
	other := cache.Fault{Kind: "fever", Text: "hot"}
	unadmitted := cache.Fault{Kind: "host-unadmitted", Text: "no DNS yet"}
	var f faultLog
	for _, step := range []struct {
		second int64
		faults []cache.Fault
		want   string
	}{
		{0, []cache.Fault{replicas}, ""},
		{1, nil, ""},
		{2, []cache.Fault{limit, replicas}, `WARN msg="settings differ" difference="1 or 2"`},
		{4, []cache.Fault{limit, replicas}, ""},
		{5, []cache.Fault{limit, replicas}, `ERROR msg="region refuses writes" region=R because="too few replicas"`},
		{60, []cache.Fault{limit, replicas}, ""},
		{61, []cache.Fault{limit}, "region accepts writes again"},
		{62, nil, "key=MaxObjects"},
		{70, []cache.Fault{other}, ""},
		{73, []cache.Fault{other}, "ERROR msg=fault code=fever because=hot"},
		{80, []cache.Fault{other}, ""},
		{81, nil, `"fault resolved" code=fever`},
		{100, []cache.Fault{unadmitted}, ""},
		{103, []cache.Fault{unadmitted}, `INFO msg="waiting for the other hosts"`},
		{219, []cache.Fault{unadmitted}, ""},
		{220, []cache.Fault{unadmitted}, "ERROR msg=fault code=host-unadmitted"},
	} {
		var out strings.Builder
		f.update(slog.New(slog.NewTextHandler(&out, nil)), time.Unix(step.second, 0), step.faults)
		if got := out.String(); !strings.Contains(got, step.want) || strings.Count(got, "\n") != min(len(step.want), 1) {
			t.Errorf("second %d: %q, want %q", step.second, got, step.want)
		}
	}
}
