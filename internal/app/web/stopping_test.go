// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// While a service is stopping, /readyz returns 503, so that load balancers stop using it.
func TestReadyWhileStopping(t *testing.T) {
	var st cache.Status
	h := (&Front{Status: func() cache.Status { return st }}).Handler()
	ask := func() *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
		return w
	}
	if w := ask(); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"ready":true`) {
		t.Errorf("GET /readyz = %d %s, want 200 and ready", w.Code, w.Body)
	}
	st.Stopping = true
	if w := ask(); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), `it is stopping,`) {
		t.Errorf("GET /readyz while stopping = %d %s, want 503 with the reason", w.Code, w.Body)
	}
}

func TestLoadingIsWorthARetry(t *testing.T) {
	h := (&Front{Do: func(context.Context, cache.Command) (cache.Reply, error) { return cache.Reply{}, cache.ErrLoading }}).Handler()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/regions/R/elements/k", nil))
	if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") != "1" || !strings.Contains(w.Body.String(), `"code":"loading"`) {
		t.Errorf("GET while loading = %d %v %s, want 503 with Retry-After 1 and code loading", w.Code, w.Header(), w.Body)
	}
}

func TestHealthNoticesAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probes atomic.Int32
		hangs := make(chan struct{})
		h := (&Front{Probe: func() { probes.Add(1); <-hangs }}).Handler()
		for range 3 {
			if code, body := asked(h, "GET", "/healthz", ""); code != http.StatusServiceUnavailable || !strings.Contains(body, `"code":"hangs"`) {
				t.Errorf("GET /healthz during a hang = %d %s, want 503 with code hangs", code, body)
			}
		}
		if n := probes.Load(); n != 1 {
			t.Errorf("%d probes were started, want 1", n)
		}
		close(hangs)
		if code, body := asked(h, "GET", "/healthz", ""); code != http.StatusOK {
			t.Errorf("GET /healthz after the hang = %d %s, want 200", code, body)
		}
	})
}

// A connection that was accepted just before the stop still has its request answered.
func TestStopAnswersNewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host(netip.MustParseAddr("10.0.0.1"))
		ln, err := host.Listen(80)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- (&Front{}).Serve(ctx, ln, nil) }()
		conn, err := host.Dial(t.Context(), "10.0.0.1:80")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		time.Sleep(time.Millisecond)
		stop()
		time.Sleep(firstRequestTimeout / 2)
		io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if got, _ := io.ReadAll(conn); !strings.HasPrefix(string(got), "HTTP/1.1 200") {
			t.Errorf("response = %q, want 200", got)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}
