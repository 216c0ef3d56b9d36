// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode/utf16"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// A Front serves the HTTP API of one node. It accesses the node only through the functions in its
// fields.
type Front struct {
	Do     cache.Do
	Status func() cache.Status
	// Attributes returns a region's default attributes. A put that sets its own TTL or tags takes
	// the remaining attributes from there.
	Attributes func(region string) (cache.Attributes, error)
	// Verify compares the replicas of a region, or of all replicated regions if region is "". See
	// lateral.Node.Verify.
	Verify func(ctx context.Context, region string, repair bool) (cache.Verification, error)
	// Survey tests the connections between all members of the node's groups.
	Survey func(ctx context.Context) []cache.Survey
	// Recover is lateral.Node.Recover. If it is nil, the routes that recover exact regions are not
	// served.
	Recover func(ctx context.Context, region string, confirm bool) (risk string, err error)
	// Failover is lateral.Node.Failover. Only the Admin handler offers it. It may be nil.
	Failover func(ctx context.Context, name string) (cache.HostStatus, error)

	// Acknowledge is lateral.Node.Acknowledge. Only the Admin handler offers it. It may be nil.
	Acknowledge func() error
	// Explain returns what each linked member holds under a key.
	Explain func(ctx context.Context, region, key string) (cache.Explanation, error)
	// AskJava asks the Java nodes what they hold; see lateral.Node.AskJava. It may be nil if there
	// are no Java nodes.
	AskJava func(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error)
	// Resolve maps a key's text to the Java keys that it may mean.
	// If it is nil, the text is used as the key.
	Resolve func(ctx context.Context, c cache.Command) (cache.Resolution, error)
	// JavaRemovals returns the latest removals that Java nodes have sent for a region. If it is
	// nil, no removals are reported.
	JavaRemovals func(region, pattern string) ([]cache.JavaRemoval, error)
	// Read converts a Java value to text. If it is nil, Java values have no text form.
	Read func(v cache.Value) Reading
	// Reasons returns why the node is not ready. If it is nil, the reasons are derived from the
	// status alone.
	Reasons func(*cache.Status) []cache.Reason
	// Probe is called by /healthz, and must block if the node hangs. If it is nil, /healthz does
	// not check the node.
	Probe   func()
	Metrics http.Handler // answers scrapes; nil: no metrics
	Members Members      // nil: members cannot be forgotten here
	Hosts   Hosts        // nil: the list of hosts cannot be changed here
	Secrets Secrets      // nil: the secret can be neither read nor rotated here
	Level   Level        // the log level; nil: it cannot be changed here
	// Profiles serves the paths below /debug/pprof/ on the Unix socket. It may be nil.
	Profiles http.Handler
	// Dashboard configures the web page. If it is nil, there is no dashboard.
	Dashboard *Dashboard
}

// metaHeader is the response header that carries an element's metadata, while the body carries its
// value.
const metaHeader = "Lateral-Element"

// tokenHeader is the header that carries a cache.Token. In a response it identifies the version
// that was written or read. In a get request it identifies the oldest acceptable version.
const tokenHeader = "X-Mesh-Stamp"

// Handler returns a handler for the API that the package comment describes, without the routes that
// are only for the Unix socket.
func (f *Front) Handler() http.Handler {
	return browserGuard(f.routes().grant(accessWrite, notFound), overSocket)
}

func (f *Front) status(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, f.Status())
}

func (f *Front) regions(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, f.Status().Regions)
}

func (f *Front) region(r *http.Request) (any, error) { return f.statusOf(r.PathValue("region")) }

func (f *Front) statusOf(region string) (cache.RegionStatus, error) {
	for _, s := range f.Status().Regions {
		if s.Region == region {
			return s, nil
		}
	}
	return cache.RegionStatus{}, fmt.Errorf("%w: %.100q", cache.ErrNoRegion, region)
}

func (f *Front) keys(r *http.Request) (any, error) {
	c, err := parseCommand(r, cache.Keys)
	if err == nil {
		err = f.checkRegionAccess(r, c.Region)
	}
	if err != nil {
		return nil, err
	}
	rep, err := f.Do(r.Context(), c)
	if err != nil {
		return nil, err
	}
	slices.Sort(rep.Keys)
	out := Keys{Region: c.Region, Keys: make([]Key, len(rep.Keys))}
	for i, k := range rep.Keys {
		out.Keys[i] = KeyOf(k)
	}
	return out, nil
}

// checkRegionAccess returns an error if a read-only request refers to a region that does not exist,
// because the command would create the region.
func (f *Front) checkRegionAccess(r *http.Request, region string) error {
	if r.Header.Get(readOnlyHeader) == "" {
		return nil
	}
	return f.checkRegionExists(region)
}

// valueHandler returns the handler for op, a Get or a Take, which responds with the element.
func (f *Front) valueHandler(op cache.Op) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c, err := parseCommand(r, op)
		if err == nil {
			c.Token, err = cache.ParseToken(r.Header.Get(tokenHeader))
		}
		if err == nil {
			err = f.checkRegionAccess(r, c.Region)
		}
		var rep cache.Reply
		if err == nil {
			rep, err = f.find(r.Context(), c)
		}
		if err == nil && !rep.Found {
			err = missError(c)
		}
		if err != nil {
			writeError(w, err)
			return
		}
		f.writeElement(w, r, &rep)
	}
}

// escapeNonASCII escapes the non-ASCII characters in JSON text, such as those in tags, so that the
// text can be sent in a header.
func escapeNonASCII(text string) string {
	if !strings.ContainsFunc(text, func(c rune) bool { return c >= 0x7f }) {
		return text
	}
	var b strings.Builder
	for _, c := range utf16.Encode([]rune(text)) {
		if c < 0x7f {
			b.WriteByte(byte(c))
		} else {
			fmt.Fprintf(&b, `\u%04x`, c)
		}
	}
	return b.String()
}

func (f *Front) put(w http.ResponseWriter, r *http.Request) {
	c, err := parseCommand(r, cache.Put)
	if err == nil {
		err = f.completeAttributes(&c, r.URL.Query()["tag"])
	}
	if err == nil {
		c.Value.Bytes, err = readValue(w, r)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	f.change(w, r, c)
}

// completeAttributes sets c.Attr for a put that has its own TTL or tags, taking the remaining
// attributes from the region. For any other put, c.Attr stays nil.
func (f *Front) completeAttributes(c *cache.Command, tags []string) error {
	joined, err := cache.JoinTags(tags...)
	if err != nil || c.Attr == nil && joined == "" {
		return err
	}
	a, err := f.Attributes(c.Region)
	if c.Attr != nil {
		a = overrideTTLs(a, c.Attr)
	}
	a.Tags = joined
	c.Attr = &a
	return err
}

// touch marks an element as accessed. It responds with a Done, although it changes no value.
func (f *Front) touch(r *http.Request) (any, error) {
	c, err := parseCommand(r, cache.Touch)
	if err != nil {
		return nil, err
	}
	rep, err := f.find(r.Context(), c)
	if err == nil && !rep.Found {
		err = missError(c)
	}
	return DoneOf(c.Op, &rep), err
}

func missError(c cache.Command) error {
	return fmt.Errorf("%w: %s has nothing under %q", errMiss, textfmt.Region(c.Region), cache.KeyText(c.Key))
}

// readValue reads the request body as a value. It does not trust the declared length, and grows the
// buffer as bytes arrive.
func readValue(w http.ResponseWriter, r *http.Request) (string, error) {
	if r.ContentLength > maxBody {
		return "", fmt.Errorf("%w: a value of %d bytes, at most %d are allowed", cache.ErrTooLarge, r.ContentLength, maxBody)
	}
	var b bytes.Buffer
	b.Grow(int(min(max(r.ContentLength, 0), 64<<10)) + bytes.MinRead)
	_, err := b.ReadFrom(http.MaxBytesReader(w, r.Body, maxBody))
	if over := (*http.MaxBytesError)(nil); errors.As(err, &over) {
		return "", fmt.Errorf("%w: a value of more than %d bytes", cache.ErrTooLarge, over.Limit)
	}
	if err != nil {
		return "", fmt.Errorf("%w: the value ends early: %v", ErrRequest, err)
	}
	return b.String(), nil
}

func (f *Front) remove(op cache.Op) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c, err := parseCommand(r, op)
		if err != nil {
			writeError(w, err)
			return
		}
		f.change(w, r, c)
	}
}

func (f *Front) change(w http.ResponseWriter, r *http.Request, c cache.Command) {
	d, err := f.write(r.Context(), c)
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set(tokenHeader, d.Token)
	writeJSON(w, http.StatusOK, d)
}
