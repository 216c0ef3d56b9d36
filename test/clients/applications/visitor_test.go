// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package applications

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/testutil/lab"
)

var (
	errLoggedOut = errors.New("logged out")
	// errPowerLost is the only error that does not fail a test.
	errPowerLost = errors.New("the request went to a machine that lost power")
)

// A visitor is a user with a browser. Apart from visits, only its own goroutine uses its fields.
type visitor struct {
	name     string
	site     *site
	prefers  string // the host that HAProxy uses while it is healthy; "" alternates between the hosts
	client   *http.Client
	loggedIn bool
	token    string // a token against cross-site requests, if the application needs one

	writes int
	// validNotes holds the notes that a read may return: the last acknowledged note, and the notes of
	// later writes whose outcome is unknown. It is empty before the first acknowledged write.
	validNotes []string

	visits atomic.Int64 // the visits without a failure
}

func visitorName(number int) string { return fmt.Sprint("visitor", number) }

// addVisitor starts a visitor, who visits the site at once and then at every tick of pace, until ctx is done.
func (s *site) addVisitor(ctx context.Context, prefers string, pace time.Duration) {
	v := &visitor{name: visitorName(len(s.visitors) + 1), site: s, prefers: prefers}
	v.client = &http.Client{
		Transport:     s.transport,
		Timeout:       lab.MaxWait,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	s.visitors = append(s.visitors, v)
	s.visiting.Go(func() {
		ticker := time.NewTicker(pace)
		defer ticker.Stop()
		for ctx.Err() == nil {
			switch err := v.visit(); {
			case err == nil:
				v.visits.Add(1)
			case !errors.Is(err, errPowerLost):
				if s.tally.addFailure() <= maxReportedFailures {
					s.t.Errorf("%s: %s: %v", time.Now().Format(time.StampMilli), v.name, err)
				}
			}
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
	})
}

// visit logs in if necessary, checks the visitor's note, and replaces it.
func (v *visitor) visit() error {
	app := v.site.app
	if !v.loggedIn {
		v.client.Jar, _ = cookiejar.New(nil) // it never fails
		v.validNotes = nil
		if err := app.logIn(v); err != nil {
			return fmt.Errorf("logging in: %w", err)
		}
		v.loggedIn = true
	}

	got, err := app.readNote(v)
	if err != nil {
		v.loggedIn = !errors.Is(err, errLoggedOut)
		return fmt.Errorf("reading: %w", err)
	}
	if valid := v.validNotes; len(valid) > 0 && !slices.Contains(valid, got) {
		v.validNotes = nil // report each lost write once
		return fmt.Errorf("note = %q, want one of %q", got, valid)
	}

	v.writes++
	note := fmt.Sprintf("%s-note%d", v.name, v.writes)
	if err := app.writeNote(v, note); err != nil {
		if len(v.validNotes) > 0 {
			v.validNotes = append(v.validNotes, note)
		}
		return fmt.Errorf("writing %s: %w", note, err)
	}
	v.validNotes = []string{note}
	return nil
}

// get requests a page that must have the status 200, and returns its body.
func (v *visitor) get(path string) (string, error) {
	return v.send(http.MethodGet, path, "", http.StatusOK)
}

// post submits a form, and returns the body of a response with the wanted status.
func (v *visitor) post(path string, form url.Values, wantStatus int) (string, error) {
	return v.send(http.MethodPost, path, form.Encode(), wantStatus)
}

// send makes one request through HAProxy, and never repeats it. The error wraps errPowerLost only
// if HAProxy chose a machine that was off at some time during the request.
func (v *visitor) send(method, path, form string, wantStatus int) (string, error) {
	request, err := http.NewRequest(method, siteURL+path, strings.NewReader(form))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if v.prefers != "" {
		request.AddCookie(&http.Cookie{Name: "host", Value: v.prefers})
	}
	changesBefore := map[string]int64{}
	for name, m := range v.site.machines {
		changesBefore[name] = m.powerChanges.Load()
	}

	began := time.Now()
	response, err := v.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	took := time.Since(began)

	servedBy := response.Header.Get("Served-By")
	m := v.site.machines[servedBy]
	if m == nil {
		return "", fmt.Errorf("%s %s: HAProxy has no healthy host: %s", method, path, response.Status)
	}
	switch {
	case err != nil:
	case response.StatusCode == http.StatusUnauthorized:
		err = errLoggedOut
	case response.StatusCode != wantStatus:
		err = fmt.Errorf("status %s, want %d: …%s", response.Status, wantStatus, tail(string(body)))
	}
	lostPower := changesBefore[servedBy]%2 == 1 || m.powerChanges.Load() != changesBefore[servedBy]
	// A page without a Content-Length ends when the connection closes, so a page that the power failure
	// has cut short causes no error. A complete reply counts, even if the machine died right afterwards.
	mayBeIncomplete := err != nil || response.ContentLength < 0
	if lostPower && mayBeIncomplete && !errors.Is(err, errLoggedOut) {
		v.site.tally.addInterrupted()
		return "", errPowerLost
	}

	// HAProxy waits for its connect timeout before it redispatches a request from a dead host. That
	// wait says nothing about Lateral, so measure only the requests that went to the preferred host.
	if servedBy != v.prefers {
		took = 0
	}
	v.site.tally.addRequest(took)
	if err != nil {
		return "", fmt.Errorf("%s %s on %s: %w", method, path, servedBy, err)
	}
	m.served.Add(1)
	return string(body), nil
}

// tail returns the end of a page, where error pages have their message.
func tail(page string) string {
	return strings.Join(strings.Fields(page[max(len(page)-300, 0):]), " ")
}

// A notesAPI is how visitors use the two applications that were written for these tests. They have
// the same URLs, and keep the note in the session.
type notesAPI struct{}

func (notesAPI) healthPath() string { return "/health" }

func (notesAPI) logIn(v *visitor) error {
	_, err := v.post("/login", url.Values{"username": {v.name}, "password": {visitorPassword}}, http.StatusNoContent)
	return err
}

func (notesAPI) readNote(v *visitor) (string, error) {
	page, err := v.get("/note")
	if err != nil {
		return "", err
	}
	note, ok := strings.CutPrefix(page, v.name+": ")
	if !ok {
		return "", fmt.Errorf("page = %q, want the page of %s", page, v.name)
	}
	return note, nil
}

func (notesAPI) writeNote(v *visitor, note string) error {
	_, err := v.post("/note", url.Values{"note": {note}}, http.StatusNoContent)
	return err
}

// maxReportedFailures keeps the log readable if a site stays broken. The summary counts all failures.
const maxReportedFailures = 20

// A tally counts the requests of all visitors. Its durations are only reported: the application's
// own timeouts decide whether a request was too slow.
type tally struct {
	mu                              sync.Mutex
	requests, interrupted, failures int
	longest, recentLongest          time.Duration
}

func (t *tally) addRequest(took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.requests++
	t.longest = max(t.longest, took)
	t.recentLongest = max(t.recentLongest, took)
}

func (t *tally) addInterrupted() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.interrupted++
}

// addFailure returns the number of failures, including this one.
func (t *tally) addFailure() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failures++
	return t.failures
}

// takeRecentLongest returns the duration of the longest request since the previous call.
func (t *tally) takeRecentLongest() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	longest := t.recentLongest
	t.recentLongest = 0
	return longest.Round(time.Millisecond)
}

func (t *tally) summary() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return fmt.Sprintf("%d requests on running hosts, %d failures, longest request %v; %d requests went to a machine that lost power",
		t.requests, t.failures, t.longest.Round(time.Millisecond), t.interrupted)
}
