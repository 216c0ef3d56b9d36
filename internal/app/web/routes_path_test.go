// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// A key is never shortened to another key, or to the path of its whole region.
func TestKeyWithDotsIsNotRedirected(t *testing.T) {
	handler := routeTable{}.grant(accessMonitor, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })
	for key, want := range map[string]int{".": http.StatusBadRequest, "x/..": http.StatusBadRequest, "a//b": http.StatusBadRequest,
		"%2E": http.StatusTeapot, "a.b/": http.StatusTeapot} {
		got := httptest.NewRecorder()
		handler.ServeHTTP(got, httptest.NewRequest(http.MethodDelete, "/v1/regions/R/elements/"+key, nil))
		if got.Code != want {
			t.Errorf("DELETE of the key %s has status %d, want %d", key, got.Code, want)
		}
	}
}
