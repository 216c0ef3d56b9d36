// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"regexp/syntax"
	"slices"

	"lateral/internal/base/cache"
)

// A Failure is the error response of the API. It says what was found (Saw), why that matters (Why),
// and what to do (Do).
type Failure struct {
	Status int    `json:"-"`    // HTTP status
	Code   string `json:"code"` // a stable identifier for programs
	Saw    string `json:"saw"`
	Why    string `json:"why"`
	Do     string `json:"do"`
}

// Error joins Saw, Why and Do with semicolons.
func (f *Failure) Error() string {
	s := f.Saw
	for _, t := range []string{f.Why, f.Do} {
		if t != "" {
			s += "; " + t
		}
	}
	return s
}

// Unwrap returns the sentinel error that corresponds to f.Code, for errors.Is.
func (f *Failure) Unwrap() error {
	for _, k := range failures {
		if k.Code == f.Code {
			return k.is
		}
	}
	return nil
}

// ErrRequest is wrapped by the errors for malformed requests.
var ErrRequest = errors.New("bad request")

// errMiss reports a missing key over HTTP. Client.Do converts it to a Reply with Found false.
var errMiss = errors.New("no such key")

// failures maps each sentinel error to its Failure. The codes are a stable interface.
var failures = []struct {
	is error
	Failure
}{
	{errMiss, Failure{Status: http.StatusNotFound, Code: "miss", Why: "the key was never written, or it was removed, evicted or has expired",
		Do: "lateral keys REGION lists the existing keys"}},
	{errNoText, Failure{Status: http.StatusNotAcceptable, Code: "no_text", Why: "the value has no text form",
		Do: "omit Accept: text/plain to get the bytes, or view the value with lateral get REGION KEY --tree"}},
	{cache.ErrNoRegion, Failure{Status: http.StatusNotFound, Code: "no_region", Why: "regions are declared in the ccf files of the service",
		Do: "lateral stats lists the regions"}},
	{cache.ErrNoMember, Failure{Status: http.StatusNotFound, Code: "no_member", Why: "peers that are connected, or have left the cluster, cannot be forgotten",
		Do: "lateral forget lists the unreachable peers; lateral remove can also remove a running host"}},
	{cache.ErrNoHost, Failure{Status: http.StatusNotFound, Code: "no_host", Why: "nothing was changed", Do: "lateral status lists the hosts"}},
	{cache.ErrHostsUnchanged, Failure{Status: http.StatusConflict, Code: "hosts_unchanged", Why: "a membership change must preserve the data and leave a primary",
		Do: "lateral status shows the state of each host"}},
	{errNotRotated, Failure{Status: http.StatusConflict, Code: "not_rotated", Why: "every host must be able to accept the new secret",
		Do: "lateral status shows the state of each host"}},
	{cache.ErrLight, Failure{Status: http.StatusMisdirectedRequest, Code: "light", Why: "a light host has only the keys that it has read", Do: "lateral status lists the primary and the replicas"}},
	{cache.ErrWitness, Failure{Status: http.StatusMisdirectedRequest, Code: "witness", Why: "a witness only votes", Do: "lateral status lists the primary and the replicas"}},
	{cache.ErrKey, Failure{Status: http.StatusBadRequest, Code: "bad_key", Why: `only a Redis database has keys that are empty or end in ":", and a prefix must end in ":"`,
		Do: "use another key, or remove a prefix explicitly"}},
	{cache.ErrTag, Failure{Status: http.StatusBadRequest, Code: "bad_tag", Why: "tags are sent with each version of a key, and each tag is looked up on arrival",
		Do: "use at most 16 tags of 1 to 255 bytes, UTF-8 without NUL"}},
	{cache.ErrTooLarge, Failure{Status: http.StatusRequestEntityTooLarge, Code: "too_large", Why: "the limit keeps one client from using all memory",
		Do: "split the value, or store it elsewhere and cache a reference to it"}},
	{cache.ErrClosed, Failure{Status: http.StatusServiceUnavailable, Code: "closed", Why: "the service is stopping", Do: "retry after it has restarted"}},
	{cache.ErrStopping, Failure{Status: http.StatusServiceUnavailable, Code: "stopping", Why: "the service is handing its sessions over, and a new write might not be included",
		Do: "send the request to another host of the cluster"}},
	{ErrRunning, Failure{Status: http.StatusConflict, Code: "running", Why: "two services cannot share one socket", Do: "stop the running service, or choose another --service or --runtime-dir"}},
	{cache.ErrObserved, Failure{Status: http.StatusForbidden, Code: "observed", Why: "the region belongs to another cluster, which this service only observes (ListenOnly)",
		Do: "write to a node of that cluster, or remove ListenOnly=true from the ccf file to join it"}},
	{cache.ErrNotReplicated, Failure{Status: http.StatusServiceUnavailable, Code: "not_replicated", Why: "the write would be lost if this host failed now",
		Do: "lateral status shows which peers are linked, and their lag; or require fewer acknowledgements with --acks"}},
	{cache.ErrNoMajority, Failure{Status: http.StatusServiceUnavailable, Code: "no_majority", Why: "a command needs a primary, and a quorum of the hosts; nothing was done",
		Do: "lateral status lists the missing hosts, and says how to continue without them"}},
	{cache.ErrInDoubt, Failure{Status: http.StatusGatewayTimeout, Code: "in_doubt", Why: "the command takes effect once or not at all",
		Do: "read the key before you repeat a write; lateral status shows the hosts"}},
	{cache.ErrDiskFault, Failure{Status: http.StatusInsufficientStorage, Code: "disk_fault", Why: "a write is acknowledged only if a disk can store it; nothing was done",
		Do: "free disk space in the state directory of one host, or repair its disk"}},
	{cache.ErrMemory, Failure{Status: http.StatusInsufficientStorage, Code: "full", Why: "keys without a TTL fill the memory",
		Do: "remove keys, or raise --maxmemory on all hosts"}},
	{cache.ErrFull, Failure{Status: http.StatusInsufficientStorage, Code: "full", Why: "an exact region never evicts", Do: "remove keys, or raise the limit on all members"}},
	{cache.ErrNotRecovered, Failure{Status: http.StatusConflict, Code: "not_recovered", Why: "a recovery on this host would now lose data unnecessarily", Do: "lateral status shows the hosts"}},
	{errors.ErrUnsupported, Failure{Status: http.StatusBadRequest, Code: "unsupported", Why: "the region's mode does not support this operation", Do: "lateral stats shows the mode of each region"}},
	{errHangs, Failure{Status: http.StatusServiceUnavailable, Code: "hangs", Why: "a lock that commands need is not released",
		Do: "send the process SIGQUIT, which makes it log its stacks and exit, and then restart it"}},
	{cache.ErrPassedThrough, Failure{Status: http.StatusConflict, Code: "passed_through", Why: "Lateral does not have the source's keys until the switch; nothing was done",
		Do: "lateral status shows the import"}},
	{cache.ErrLoading, Failure{Status: http.StatusServiceUnavailable, Code: "loading", Why: "this host does not have the cluster's data yet, so a reply could be wrong; nothing was done",
		Do: "retry, or wait with lateral ready --wait 60s"}},
	{cache.ErrNotReady, Failure{Status: http.StatusServiceUnavailable, Code: "not_ready", Why: "the data is still being loaded, so a miss could be wrong",
		Do: "wait; lateral status shows the progress"}},
	{cache.ErrNotCurrent, Failure{Status: http.StatusServiceUnavailable, Code: "not_current", Why: "no connected host has the write that the token refers to",
		Do: "lateral status shows which peers are linked, and their lag; retry without the token to accept an older value"}},
	{cache.ErrToken, Failure{Status: http.StatusBadRequest, Code: "bad_token", Why: "the token does not identify a write",
		Do: "pass the token that a put or a removal of the same key returned, or omit the token"}},
	{cache.ErrUnsettled, Failure{Status: http.StatusServiceUnavailable, Code: "unsettled", Why: "some member of the cluster may still serve the old value",
		Do: "lateral mesh shows the missing link; repeat the removal when the link is restored"}},
	{context.DeadlineExceeded, Failure{Status: http.StatusGatewayTimeout, Code: "timeout", Why: "a peer or the caller was too slow",
		Do: "lateral status shows the hosts and their lag"}},
	{ErrRequest, Failure{Status: http.StatusBadRequest, Code: "bad_request", Why: "the request cannot be understood", Do: "paths are like /v1/regions/REGION/elements/KEY; go doc lateral/web lists all of them, with their parameters"}},
}

// failureOf converts an error to a Failure; Failure.Unwrap is the reverse.
func failureOf(err error) *Failure {
	if _, isPattern := errors.AsType[*syntax.Error](err); isPattern {
		return &Failure{Status: http.StatusBadRequest, Code: "bad_request", Saw: err.Error(), Why: "nothing was searched", Do: "correct the pattern"}
	}
	for _, k := range failures {
		if errors.Is(err, k.is) {
			f := k.Failure
			f.Saw = err.Error()
			return &f
		}
	}
	return &Failure{Status: http.StatusInternalServerError, Code: "internal", Saw: err.Error(),
		Why: "the service could not complete the request", Do: "see the service's log"}
}

// transient lists the codes of failures that had no effect, and after which the same request may
// succeed later.
var transient = []string{"closed", "loading", "no_majority", "not_ready", "stopping"}

// setRetryAfter adds a Retry-After header if the failure is transient.
func (f *Failure) setRetryAfter(w http.ResponseWriter) {
	if slices.Contains(transient, f.Code) {
		w.Header().Set("Retry-After", "1")
	}
}

// writeError responds with the Failure that corresponds to err.
func writeError(w http.ResponseWriter, err error) {
	f := failureOf(err)
	f.setRetryAfter(w)
	writeFailure(w, f)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	enc.Encode(v) // this fails only if the client has disconnected
}

// A jsonRoute is a handler that returns its response as a value, which is sent as JSON. If it
// returns an error, that is sent as a Failure.
type jsonRoute func(*http.Request) (any, error)

func (route jsonRoute) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v, err := route(r)
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, v)
}
