// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"lateral/internal/base/cache"
	"lateral/internal/ops/history"
)

// Limits on what the dashboard shows.
const (
	defaultKeys = 200
	maxKeys     = 2000
	maxText     = 64 << 10 // bytes of a value that are shown as text
	maxHex      = 4 << 10  // bytes of a value that are shown as a hex dump
)

// actionHeader must be present in a request for a dashboard action. A page from another site could
// send the header only if this server allowed it in a CORS preflight, which it never does.
const actionHeader = "Lateral-Action"

// Listing is the result of a search for keys.
type Listing struct {
	Region string   `json:"region"`
	Keys   []Listed `json:"keys"`
	Total  int      `json:"total"` // the number of matching keys, which may be more than Keys holds
}

// Listed describes a key in a list. It has a readable name, and an ID to use in requests about the
// key. The name is unsuitable for URLs, because browsers normalise dots in paths and a key need not
// be UTF-8.
type Listed struct {
	ID    string `json:"id"`
	Name  Name   `json:"name"`
	Facts *Facts `json:"facts,omitempty"` // nil without a Browser
}

// A Name is a key in readable form. Different keys may have the same Name.
type Name struct {
	Text   string `json:"key"`
	Group  string `json:"group,omitempty"`
	Binary bool   `json:"binary,omitempty"` // the key is not valid UTF-8, and invalid bytes are in hexadecimal
	Cut    bool   `json:"cut,omitempty"`    // the name was truncated
}

// nameOf returns the readable name of a key. The text and the group are each truncated to limit
// bytes.
func nameOf(key string, limit int) (n Name) {
	group, text, ok := cache.SplitGroup(key)
	if !ok {
		text = key
	}
	text = cache.KeyText(text)
	n.Binary = !utf8.ValidString(text) || !utf8.ValidString(group)
	for _, part := range []struct {
		from string
		to   *string
	}{{text, &n.Text}, {group, &n.Group}} {
		s := spellInvalidBytes(part.from[:min(len(part.from), limit+utf8.UTFMax)])
		short, cut := truncateUTF8(s, limit)
		*part.to, n.Cut = short, n.Cut || cut
	}
	return n
}

// spellInvalidBytes replaces each byte that is not valid UTF-8 with a text such as ⟨xFF⟩, so that
// binary keys can be told apart.
func spellInvalidBytes(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	var b strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		if r == utf8.RuneError && size == 1 {
			fmt.Fprintf(&b, "⟨x%02X⟩", text[0])
		} else {
			b.WriteString(text[:size])
		}
		text = text[size:]
	}
	return b.String()
}

// idOf encodes an arbitrary key as a URL-safe ID.
func idOf(key string) string { return base64.RawURLEncoding.EncodeToString([]byte(key)) }

// keyOfID decodes an ID from idOf. It rejects keys that are too long, that no element is stored under,
// or that are reserved for the region's internal use.
func keyOfID(id string) (string, error) {
	raw, err := base64.RawURLEncoding.DecodeString(id)
	key := string(raw)
	_, _, grouped := cache.SplitGroup(key)
	_, _, java := cache.SplitJavaKey(key)
	switch {
	case err != nil:
		return "", fmt.Errorf("%w: invalid key id: %v", ErrRequest, err)
	case cache.NeedsEscape(key) || strings.HasPrefix(key, "\x00") && !grouped && !java && key != cache.EscapeKey(cache.PlainKey(cache.TextKey(key))):
		return "", fmt.Errorf("%w: %.40q is empty or reserved", cache.ErrKey, key)
	case len(key) > cache.MaxKey:
		return "", fmt.Errorf("%w: a key of %d bytes, at most %d are allowed", cache.ErrTooLarge, len(key), cache.MaxKey)
	}
	return key, nil
}

func (b *dashboardHandler) keys(r *http.Request) (any, error) {
	q := r.URL.Query()
	limit, err := intOption(q, "limit", defaultKeys, 1, maxKeys)
	if err != nil {
		return nil, err
	}
	region := q.Get("region")
	if err := b.front.checkRegionExists(region); err != nil {
		return nil, err
	}
	rep, err := b.front.Do(r.Context(), cache.Command{Op: cache.Keys, Origin: cache.LocalOnly, Region: region, Pattern: q.Get("pattern")})
	if err != nil {
		return nil, err
	}
	slices.Sort(rep.Keys)
	out := Listing{Region: region, Keys: []Listed{}, Total: len(rep.Keys)}
	for _, k := range rep.Keys[:min(int(limit), len(rep.Keys))] {
		out.Keys = append(out.Keys, b.listedKey(region, k))
	}
	return out, nil
}

// requestedElement returns the region and key that the query parameters refer to. The key is given
// either as id or as key.
func (b *dashboardHandler) requestedElement(q url.Values) (region, key string, err error) {
	region, id := q.Get("region"), q.Get("id")
	if q.Has("key") { // typed by the user, for example because the key is no longer listed
		id = idOf(cache.EscapeKey(cache.PlainKey(q.Get("key"))))
	}
	if key, err = keyOfID(id); err == nil {
		err = b.front.checkRegionExists(region)
	}
	return region, key, err
}

// Shown is an element with its value in readable form.
type Shown struct {
	Element        // the element's metadata, without key and value
	Name    Name   `json:"name"`
	Kind    string `json:"kind"` // text, json, tree (a Java value or a hash), table (see Facts) or hex
	Text    string `json:"text"`
	Cut     bool   `json:"cut,omitempty"`   // Text was truncated
	Facts   *Facts `json:"facts,omitempty"` // nil without a Browser
}

func (b *dashboardHandler) element(r *http.Request) (any, error) {
	region, key, err := b.requestedElement(r.URL.Query())
	if err != nil {
		return nil, err
	}
	e, err := b.peekElement(r, region, key)
	if err != nil {
		return nil, err
	}
	s := Shown{Element: metaOf(e), Name: nameOf(e.Key, maxText)}
	s.Element.Key, s.KeyEncoding, s.Group = "", "", ""
	if b.Browser != nil {
		s.Facts = b.Browser.facts(&e, maxRows)
		s.Bytes = s.Facts.Bytes
	}
	if s.Facts != nil && s.Facts.Columns != nil {
		s.Kind = "table"
	} else {
		s.Kind, s.Text, s.Cut = b.formatValue(e.Value)
	}
	return s, nil
}

// peekElement returns an element from this node's memory without counting as an access, so it
// neither resets the idle time nor counts as a hit.
func (b *dashboardHandler) peekElement(r *http.Request, region, key string) (cache.Element, error) {
	if b.Browser != nil {
		e, found := b.Browser.Peek(region, key)
		if !found {
			return e, missError(cache.Command{Region: region, Key: key})
		}
		return e, nil
	}
	// Without a Browser, search with a pattern that matches just this key, since that is not an
	// access. A key that is not UTF-8 cannot be written as a pattern, so it is read with a normal
	// Get, which does count.
	c := cache.Command{Op: cache.GetMatching, Origin: cache.LocalOnly, Region: region, Pattern: regexp.QuoteMeta(cache.KeyText(key))}
	if !utf8.ValidString(c.Pattern) {
		c.Op, c.Key, c.Pattern = cache.Get, key, ""
	}
	rep, err := b.front.Do(r.Context(), c)
	switch {
	case err != nil:
		return cache.Element{}, err
	case rep.Found:
		return rep.Element, nil
	}
	for _, e := range rep.Elements {
		if e.Key == key {
			return e, nil
		}
	}
	return cache.Element{}, missError(cache.Command{Region: region, Key: key})
}

// formatValue converts a value to text for display. kind is as in Shown.Kind, and cut reports
// whether the text was truncated.
func (b *dashboardHandler) formatValue(v cache.Value) (kind, text string, cut bool) {
	if b.Tree != nil {
		if text, ok := b.Tree(v); ok {
			text, cut = truncateUTF8(strings.ToValidUTF8(text, "\uFFFD"), maxText)
			return "tree", text, cut
		}
	}
	if utf8.ValidString(v.Bytes) {
		if indented, ok := indentedJSON(v.Bytes); ok {
			text, cut = truncateUTF8(indented, maxText)
			return "json", text, cut
		}
		text, cut = truncateUTF8(v.Bytes, maxText)
		return "text", text, cut
	}
	n := min(len(v.Bytes), maxHex)
	return "hex", hex.Dump([]byte(v.Bytes[:n])), n < len(v.Bytes)
}

// indentedJSON indents text if it is a reasonably small JSON object or array. It changes only
// whitespace.
func indentedJSON(text string) (indented string, ok bool) {
	const maxBrackets = 1000 // the indentation grows with the square of the depth
	structured := strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")
	if !structured || len(text) > maxText || strings.Count(text, "{")+strings.Count(text, "[") > maxBrackets {
		return "", false
	}
	var b bytes.Buffer
	err := json.Indent(&b, []byte(text), "", "  ")
	return b.String(), err == nil
}

// truncateUTF8 shortens s, which must be valid UTF-8, to at most n bytes without splitting a
// character. It reports whether s was shortened.
func truncateUTF8(s string, n int) (string, bool) {
	if len(s) <= n {
		return s, false
	}
	for !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n], true
}

func (b *dashboardHandler) explainKey(r *http.Request) (any, error) {
	region, key, err := b.requestedElement(r.URL.Query())
	if err != nil {
		return nil, err
	}
	e, err := b.front.explain(r.Context(), region, key)
	return struct {
		cache.Explanation
		Do string `json:"do"`
	}{e, history.Remedy(&e)}, err
}

// An Action is an operation that the dashboard requests after the user has confirmed it.
type Action struct {
	Do     string `json:"do"` // remove, clear, verify, repair, diagnose
	Region string `json:"region"`
	ID     string `json:"id,omitempty"` // the ID of the key to remove
}

func (b *dashboardHandler) act(w http.ResponseWriter, r *http.Request) {
	if !b.mayWrite(r) || r.Header.Get(actionHeader) == "" {
		writeFailure(w, &Failure{Status: http.StatusForbidden, Code: "read_only", Saw: "an action without write access",
			Why: "this connection is read-only", Do: "use lateral dashboard --write, or the command line on that host"})
		return
	}
	var a Action
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAct))
	d.DisallowUnknownFields()
	if err := d.Decode(&a); err != nil {
		writeError(w, fmt.Errorf("%w: action: %v", ErrRequest, err))
		return
	}
	v, err := b.perform(r, &a)
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, v)
}

// perform executes a dashboard action, and returns the body of the response.
func (b *dashboardHandler) perform(r *http.Request, a *Action) (any, error) {
	if a.Region != "" || a.Do == "remove" || a.Do == "clear" {
		if err := b.front.checkRegionExists(a.Region); err != nil {
			return nil, err
		}
	}
	// verify, repair and diagnose return from within the switch. remove and clear become the
	// command c.
	c := cache.Command{Op: cache.RemoveAll, Region: a.Region}
	switch a.Do {
	case "verify", "repair":
		ctx, cancel := context.WithTimeout(r.Context(), verifyTimeout)
		defer cancel()
		return b.front.Verify(ctx, a.Region, a.Do == "repair")
	case "diagnose":
		if b.Diagnose == nil {
			return nil, fmt.Errorf("%w: this program cannot run lateral doctor", ErrRequest)
		}
		ctx, cancel := context.WithTimeout(r.Context(), verifyTimeout)
		defer cancel()
		return b.Diagnose(ctx)
	case "remove":
		key, err := keyOfID(a.ID)
		if err != nil {
			return nil, err
		}
		c.Op, c.Key = cache.Remove, key
	case "clear":
	default:
		return nil, fmt.Errorf("%w: action %.40q, expected remove, clear, verify, repair or diagnose", ErrRequest, a.Do)
	}
	rep, err := b.front.Do(r.Context(), c)
	return DoneOf(c.Op, &rep), err
}
