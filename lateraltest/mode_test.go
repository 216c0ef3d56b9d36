// SPDX-License-Identifier: Apache-2.0

package lateraltest_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"lateral"
	"lateral/internal/base/ccf"
	"lateral/lateraltest"
)

// A region's Mode takes precedence over IssueRemoveOnPut and AllowPut of the shared endpoint.
func TestModes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2, ccf.Source{Name: "f", Data: []byte(`jcs.default.cacheattributes.Mode=replicate
jcs.region.I.cacheattributes.Mode=invalidate
jcs.region.L.cacheattributes.Mode=local
jcs.auxiliary.LTCP.attributes.IssueRemoveOnPut=true
jcs.auxiliary.LTCP.attributes.AllowPut=false
`)})
		ctx := t.Context()
		for region, want := range map[string]string{"R": "new", "I": "", "L": "old"} {
			a, b := lateraltest.In(c, 0, region, lateral.Text), lateraltest.In(c, 1, region, lateral.Text)
			synctest.Wait()
			if err := errors.Join(b.Put(ctx, "k", "old"), b.Barrier(ctx), a.Replace(ctx, "k", "new"), a.Barrier(ctx)); err != nil {
				t.Fatal(err)
			}
			if got, _, err := b.Get(ctx, "k"); got != want || err != nil {
				t.Errorf("region %s: %q, %v; want %q", region, got, err, want)
			}
		}
	})
}
