// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"strings"
	"testing"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
)

func TestOrdersArePrintedOnce(t *testing.T) {
	order := &cache.OrderStatus{Primary: "a/app.LTCP"}
	var out strings.Builder
	printReplications(&console.Screen{Writer: &out}, replications([]cache.Status{
		{Service: "app", Order: order}, {Service: "cache"}, {Service: "worker", Order: order}}))
	if want := "ordered regions of app: the primary is a/app.LTCP\n"; out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
