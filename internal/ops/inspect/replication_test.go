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

func TestPrimaryWithoutAQuorumIsNotShownAsReady(t *testing.T) {
	order := &cache.OrderStatus{Primary: "a", Obstacle: cache.ObstacleNoMajority, Hosts: []cache.HostStatus{
		{Name: "a", Self: true, Primary: true, State: cache.HostCurrent}, {Name: "b", State: cache.HostMissing}}}
	var out strings.Builder
	printReplications(&console.Screen{Writer: &out}, replications([]cache.Status{{Order: order}}))
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, "a primary loading") {
		t.Errorf("hosts = %q, want the primary as loading", got)
	}
}
