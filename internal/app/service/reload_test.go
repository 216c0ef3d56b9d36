// SPDX-License-Identifier: Apache-2.0

package service

import (
	"reflect"
	"strings"
	"testing"

	"lateral/internal/base/ccf"
)

// diffSettings reports each changed configuration line once, even if regions inherit it, and ignores lines that only
// moved.
func TestChanges(t *testing.T) {
	parse := func(text string) []ccf.Setting {
		t.Helper()
		c, err := ccf.Parse(ccf.Source{Name: "c", Data: []byte(text)})
		if err != nil {
			t.Fatal(err)
		}
		return c.Effective()
	}
	const before = "jcs.default=\njcs.default.cacheattributes.MaxObjects=5\njcs.region.A=\njcs.region.B=\njcs.region.B.cacheattributes.MaxObjects=9\n"
	for _, c := range []struct {
		now  string
		want []settingChange
	}{
		{before, nil},
		{"# moved\n" + before, nil},
		{strings.Replace(before, "=5", "=6", 1), []settingChange{{"jcs.default.cacheattributes.MaxObjects", "c:2", "5", "6", 1}}},
		{before + "jcs.region.C=\n", []settingChange{{"jcs.region.C", "c:6", absent, "", 0}}},
		{before + "jcs.region.C=\njcs.region.C.cacheattributes.MaxObjects=1\n", []settingChange{{"jcs.region.C", "c:6", absent, "", 0},
			{"jcs.region.C.cacheattributes.MaxObjects", "c:7", absent, "1", 0}}},
		{strings.Replace(before, "jcs.region.A=\n", "", 1), []settingChange{{"jcs.region.A", "c:3 before", "", absent, 0}}},
		{strings.Replace(before, "jcs.region.B.cacheattributes.MaxObjects=9\n", "", 1), []settingChange{{"jcs.region.B.cacheattributes.MaxObjects", "c:2", "9", "5", 0}}},
	} {
		if got := diffSettings(parse(before), parse(c.now)); !reflect.DeepEqual(got, c.want) {
			t.Errorf("to\n%s\n%+v, want\n%+v", c.now, got, c.want)
		}
	}
}
