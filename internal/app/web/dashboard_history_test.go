// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/history"
)

// unlinked is a node without peers.
type unlinked struct{ history.Source }

func (unlinked) Now() time.Time                { return time.Now() }
func (unlinked) Endpoints() []history.Endpoint { return nil }

func TestHistoryRequests(t *testing.T) {
	f := newNode().board(true)
	f.Dashboard.History = history.New("a", "1", unlinked{})
	f.Dashboard.Diagnose = func(context.Context) (string, error) { return "report", nil }
	h := f.Handler()
	for path, want := range map[string]string{
		"timeline?span=60": `"step":1,"points":60`, "timeline?end=9223372036854775807": `"step":10,"points":360`,
		"timeline?span=1h": "not a number from 10 to 86400", "timeline?end=-1": "not a number", "usage?region=Unknown": "no_region",
		"activity?region=Unknown": "no_region",
	} {
		if w := ask(h, "GET", "/dashboard/"+path, ""); !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %.200s, want %s", path, w.Body, want)
		}
	}
	for _, path := range []string{"health", "timeline", "usage", "activity", "clients"} {
		if w := ask(f.routes().tcpHandler(Entrance{Door: new(secret.Door)}), "GET", "/dashboard/"+path, ""); w.Code != http.StatusUnauthorized {
			t.Errorf("%s without a token = %d, want 401", path, w.Code)
		}
	}
	for readOnly, want := range map[string]int{"": http.StatusOK, "true": http.StatusForbidden} {
		if w := ask(h, "POST", "/dashboard/act", `{"do":"diagnose"}`, actionHeader+": x", readOnlyHeader+": "+readOnly); w.Code != want {
			t.Errorf("diagnose with read-only header %q = %d, want %d", readOnly, w.Code, want)
		}
	}
}

// The dashboard's health tiles include faults that only Dashboard.Look reports, such as those of another service on the host.
func TestTilesAgreeWithTheView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNode().board(true)
		f.Dashboard.Look = func(context.Context) View { return View{Complete: false} }
		if _, err := f.Dashboard.currentFrame(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.Dashboard.History = history.New("a", "1", unlinked{})
		body := ask(f.Handler(), "GET", "/dashboard/health?view", "").Body.String()
		for _, want := range []string{`"level":2,"headline":"Incomplete"`, `"level":0,"headline":"No problem"`} {
			if !strings.Contains(body, want) {
				t.Errorf("no %s in %s", want, body)
			}
		}
	})
}

// A problem other than a missing link is shown on the tile of its own topic, and not on the mesh tile.
func TestTilesDoNotBlameTheNetwork(t *testing.T) {
	for headline, st := range map[string]cache.Status{
		"Out of memory":  {Memory: cache.MemoryStatus{Refusing: true}},
		"Writes refused": {Regions: []cache.RegionStatus{{Region: "R", Ready: true, Unwritable: "x"}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newNode().board(true)
			f.Dashboard.Look = func(context.Context) View { return View{Complete: false} }
			if _, err := f.Dashboard.currentFrame(t.Context()); err != nil {
				t.Fatal(err)
			}
			f.Dashboard.History = history.New("a", "1", reporting{status: st})
			body := ask(f.Handler(), "GET", "/dashboard/health?view", "").Body.String()
			for _, want := range []string{`"title":"Mesh","level":0`, `"title":"Data loss","level":0`, `"title":"Requests","level":2,"headline":"` + headline} {
				if !strings.Contains(body, want) {
					t.Errorf("no %s in %s", want, body)
				}
			}
		})
	}
}

// reporting is a node without links that has the given status.
type reporting struct {
	unlinked
	status cache.Status
}

func (r reporting) Status() cache.Status { return r.status }
