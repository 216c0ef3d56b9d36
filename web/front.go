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

	"lateral/cache"
	"lateral/internal/base/textfmt"
)

// A Front answers HTTP requests for one node, through the functions below.
type Front struct {
	Do     cache.Do
	Status func() cache.Status
	// Attributes returns those of a region: a put with its own lifetimes keeps the others.
	Attributes func(region string) (cache.Attributes, error)
	// Verify compares the replicas of a region, or with "" of all; see lateral.Node.
	Verify func(ctx context.Context, region string, repair bool) (cache.Verification, error)
	// Survey tests the connections between all members of the node's groups.
	Survey func(ctx context.Context) []cache.Survey
	// Recover is lateral.Node.Recover; nil: exact regions cannot be recovered here.
	Recover func(ctx context.Context, region string, confirm bool) (risk string, err error)
	// Failover is lateral.Node.Failover, for Admin. It may be nil.
	Failover func(ctx context.Context, name string) (cache.HostStatus, error)

	// Acknowledge is lateral.Node.Acknowledge, for Admin. It may be nil.
	Acknowledge func() ([]cache.Partition, error)
	// Explain returns what all linked members have under a key.
	Explain func(ctx context.Context, region, key string) (cache.Explanation, error)
	// AskJava asks Java nodes what they hold; nil: there are none. See lateral.Node.
	AskJava func(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error)
	// Resolve is lateral.Node.Resolve; nil: the key of a request is only text.
	Resolve func(ctx context.Context, c cache.Command) (cache.Resolution, error)
	// JavaRemovals is lateral.Node.JavaRemovals; nil: there are none.
	JavaRemovals func(region, pattern string) ([]cache.JavaRemoval, error)
	// Read returns a Java value as text; nil: it is not converted. See Reading.
	Read func(v cache.Value) Reading
	// Reasons returns why the node is not ready; nil: the reasons follow from its Status.
	Reasons func(*cache.Status) []cache.Reason
	// Probe returns unless the node hangs; nil: /healthz does not ask the node.
	Probe   func()
	Metrics http.Handler // answers scrapes; nil: no metrics
	Members Members      // nil: members cannot be forgotten here
	Hosts   Hosts        // nil: the list of hosts cannot be changed here
	Secrets Secrets      // nil: the secret can be neither read nor rotated here
	Level   Level        // the log level; nil: it cannot be changed here
	// Dashboard is the web page for people; nil: none.
	Dashboard *Dashboard
}

// metaHeader has the metadata of an element beside its value.
const metaHeader = "Lateral-Element"

// tokenHeader has a token: in responses for the version that was written or read, in gets for
// the oldest acceptable version.
const tokenHeader = "X-Mesh-Stamp"

// Handler returns the interface that the package comment describes.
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

// checkRegionAccess refuses regions that do not exist to read-only clients.
func (f *Front) checkRegionAccess(r *http.Request, region string) error {
	if r.Header.Get(readOnlyHeader) == "" {
		return nil
	}
	return f.checkRegionExists(region)
}

// valueHandler answers with the element that a Get or a Take returns.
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

// escapeNonASCII escapes JSON so that a header may hold it, including tags in any language.
func escapeNonASCII(text string) string {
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

// completeAttributes fills in all attributes of a put that has its own lifetimes or tags.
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

// touch answers like a change, though it is none.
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

// readValue reads a value. The buffer grows as bytes arrive: the declared length is not trusted.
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
