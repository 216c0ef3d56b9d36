// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// A Client sends requests to one service of this host. Its methods may be called concurrently.
type Client struct {
	Service string
	Socket  string // path of the service's Unix socket
	http    *http.Client
}

// NewClient returns a client for the service that listens on the given Unix socket. It does not
// connect until the first request.
func NewClient(service, socket string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", socket)
	}
	return &Client{Service: service, Socket: socket, http: &http.Client{Transport: &http.Transport{DialContext: dial}}}
}

// Close closes idle connections. The client can still be used afterwards.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status returns the status of the service.
func (c *Client) Status(ctx context.Context) (cache.Status, error) {
	var st cache.Status
	err := c.requestJSON(ctx, http.MethodGet, "/v1/status", nil, &st)
	return st, err
}

// Alive returns nil if the service answers and its node does not hang.
func (c *Client) Alive(ctx context.Context) error {
	return c.requestJSON(ctx, http.MethodGet, "/healthz", nil, &Alive{})
}

// CommandLine returns the arguments with which a service was started, including their secrets.
func CommandLine(ctx context.Context, c *Client) ([]string, error) {
	res, err := c.send(ctx, http.MethodGet, "/debug/pprof/cmdline", nil, cache.Token{})
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return strings.Split(string(text), "\x00"), err
}

// Ready reports whether the service is ready for work, and if not why.
func (c *Client) Ready(ctx context.Context) (r Ready, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://lateral/readyz", nil)
	if err != nil {
		return r, err
	}
	res, err := c.http.Do(req)
	if err != nil {
		return r, fmt.Errorf("service %s (%s): %w", c.Service, c.Socket, err)
	}
	defer res.Body.Close()
	if err := json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&r); err != nil {
		return r, fmt.Errorf("answer of service %s: %w", c.Service, err)
	}
	if !r.Ready && len(r.Reasons) == 0 { // the response is an error that is unrelated to readiness
		return r, fmt.Errorf("answer of service %s: HTTP status %d without a reason", c.Service, res.StatusCode)
	}
	return r, nil
}

// Verify compares the replicas of a region, or of all replicated regions if region is "".
func (c *Client) Verify(ctx context.Context, region string, repair bool) (v cache.Verification, err error) {
	q := url.Values{}
	if region != "" {
		q.Set("region", region)
	}
	if repair {
		q.Set("repair", "")
	}
	err = c.requestJSON(ctx, http.MethodPost, "/v1/verify"+query(q), nil, &v)
	return v, err
}

// Survey tests the connections between the service and all members of its groups. It takes
// some seconds.
func (c *Client) Survey(ctx context.Context) (all []cache.Survey, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/survey", nil, &all)
	return all, err
}

// Explain returns what each member holds under a key.
func (c *Client) Explain(ctx context.Context, region, key string) (e cache.Explanation, err error) {
	q := url.Values{}
	name := keySegment(key, q)
	err = c.requestJSON(ctx, http.MethodGet, "/v1/regions/"+escape(region)+"/why/"+name+query(q), nil, &e)
	return e, err
}

// AskJava asks the Java nodes which keys of a region they hold. If values is true, it fetches the
// complete elements.
func (c *Client) AskJava(ctx context.Context, region, pattern string, values bool) (all []JavaHeld, err error) {
	q := url.Values{}
	if pattern != "" {
		q.Set("pattern", pattern)
	}
	if values {
		q.Set("values", "")
	}
	err = c.requestJSON(ctx, http.MethodGet, "/v1/regions/"+escape(region)+"/java"+query(q), nil, &all)
	return all, err
}

// Do executes a command on the service, and has the signature of cache.Do. It supports Get, Touch,
// Take, Put, PutIfAbsent, Update, Remove, RemoveAll, RemoveGroup, RemoveTag and Keys. An error from
// the service is a *Failure, which unwraps to the original error.
//
// Of the command's attributes, only Tags, Eternal, MaxLife and MaxIdle are sent. For the last two,
// 0 means the region's setting, and a negative value means unlimited.
func (c *Client) Do(ctx context.Context, cmd cache.Command) (rep cache.Reply, err error) {
	region, key, q := commandTarget(&cmd)
	switch cmd.Op {
	case cache.Get:
		return c.get(ctx, http.MethodGet, cmd.Key, region+"/elements/"+key+query(q), cmd.Token)
	case cache.Take:
		return c.get(ctx, http.MethodPost, cmd.Key, region+"/take/"+key+query(q), cache.Token{})
	case cache.Keys:
		if cmd.Pattern != "" {
			q.Set("pattern", cmd.Pattern)
		}
		return c.keys(ctx, region+"/keys"+query(q))
	}
	d, err := c.Change(ctx, cmd)
	if cmd.Op == cache.Touch && errors.Is(err, errMiss) {
		return rep, nil
	}
	if err != nil {
		return rep, err
	}
	rep.Found, rep.Count = d.Found, d.Count
	rep.Stamp, err = cache.ParseStamp(d.Stamp)
	return rep, err
}

// Change executes a put, a removal or a touch on the service. Unlike the reply of Do, its result
// also reports on the Java nodes.
func (c *Client) Change(ctx context.Context, cmd cache.Command) (d Done, err error) {
	region, key, q := commandTarget(&cmd)
	method, path := http.MethodDelete, "/elements/"+key
	var body io.Reader
	switch cmd.Op {
	case cache.Touch:
		method, path = http.MethodPost, "/touch/"+key
	case cache.Put, cache.PutIfAbsent, cache.Update:
		putOptions(&cmd, q)
		method, body = http.MethodPut, strings.NewReader(cmd.Value.Bytes)
	case cache.Remove:
	case cache.RemovePrefix:
		q.Set("prefix", "")
	case cache.RemoveAll:
		path = "/elements"
	case cache.RemoveGroup:
		path = "/groups/" + escape(cmd.Key)
	case cache.RemoveTag:
		path = "/tags/" + escape(cmd.Key)
	default:
		return d, fmt.Errorf("%w: operation %s is not offered over HTTP", ErrRequest, cmd.Op)
	}
	// Only the removal of a single key accepts the group parameter.
	if method == http.MethodDelete && cmd.Op != cache.Remove && cmd.Op != cache.RemovePrefix {
		q.Del("group")
	}
	err = c.requestJSON(ctx, method, region+path+query(q), body, &d)
	return d, err
}

// commandTarget returns the URL path of a command's region, its key as a path segment, and the
// query parameters that all operations share.
func commandTarget(cmd *cache.Command) (region, key string, q url.Values) {
	q = url.Values{}
	if cmd.Origin == cache.LocalOnly {
		q.Set("local", "")
	}
	if cmd.Acks != cache.RegionAcks {
		q.Set("acks", cmd.Acks.String())
	}
	return "/v1/regions/" + escape(cmd.Region), keySegment(cmd.Key, q), q
}

// JavaRemovals returns the latest removals that Java nodes have sent for a region.
func (c *Client) JavaRemovals(ctx context.Context, region, pattern string) (all []cache.JavaRemoval, err error) {
	err = c.requestJSON(ctx, http.MethodGet, "/v1/regions/"+escape(region)+"/removals"+query(url.Values{"pattern": {pattern}}), nil, &all)
	return all, err
}

// keySegment encodes a key as a path segment. If the key is in a group, it adds the group to q.
func keySegment(key string, q url.Values) string {
	if g, name, ok := cache.SplitGroup(key); ok {
		q.Set("group", g)
		return escape(name)
	}
	return escape(cache.KeyText(key))
}

// escape encodes arbitrary text as one path segment. It also escapes "." and "..", which would
// otherwise be treated as directories.
func escape(s string) string {
	if s == "." || s == ".." {
		return strings.ReplaceAll(s, ".", "%2E")
	}
	return url.PathEscape(s)
}

func query(q url.Values) string {
	if len(q) == 0 {
		return ""
	}
	return "?" + q.Encode()
}

func putOptions(cmd *cache.Command, q url.Values) {
	switch cmd.Op {
	case cache.Update:
		q.Set("update", "")
	case cache.PutIfAbsent:
		q.Set("if-absent", "")
	}
	if f := cmd.Value.Form; f != cache.FormBytes {
		q.Set("form", formNames[f])
	}
	if a := cmd.Attr; a != nil {
		if a.Eternal {
			q.Set("eternal", "")
		}
		setTTLOption(q, "max-life", a.MaxLife)
		setTTLOption(q, "max-idle", a.MaxIdle)
		if a.Tags != "" {
			q["tag"] = cache.SplitTags(a.Tags)
		}
	}
}

func setTTLOption(q url.Values, name string, d time.Duration) {
	switch {
	case d > 0:
		q.Set(name, d.String())
	case d < 0:
		q.Set(name, unlimited)
	}
}

// get requests a value with GET or take, and converts the response to a Reply. A miss is a Reply
// with Found false, and not an error.
func (c *Client) get(ctx context.Context, method, key, target string, t cache.Token) (rep cache.Reply, err error) {
	res, err := c.send(ctx, method, target, nil, t)
	if errors.Is(err, errMiss) {
		return rep, nil
	}
	if err != nil {
		return rep, err
	}
	defer res.Body.Close()
	var s Element
	if err := json.Unmarshal([]byte(res.Header.Get(metaHeader)), &s); err != nil {
		return rep, fmt.Errorf("header %s of service %s: %w", metaHeader, c.Service, err)
	}
	b, err := io.ReadAll(io.LimitReader(res.Body, maxBody+1))
	if err == nil && len(b) != s.Bytes {
		err = fmt.Errorf("a value of %d bytes from service %s has %d", s.Bytes, c.Service, len(b))
	}
	if err != nil {
		return rep, err
	}
	rep.Element, err = s.element(key, string(b))
	rep.Found, rep.Stamp = true, rep.Element.Stamp
	return rep, err
}

func (c *Client) keys(ctx context.Context, target string) (rep cache.Reply, err error) {
	var ks Keys
	if err := c.requestJSON(ctx, http.MethodGet, target, nil, &ks); err != nil {
		return rep, err
	}
	rep.Keys = make([]string, len(ks.Keys))
	for i, k := range ks.Keys {
		if rep.Keys[i], err = k.key(); err != nil {
			return rep, fmt.Errorf("a key from service %s: %w", c.Service, err)
		}
	}
	return rep, nil
}

// requestJSON sends a request, and decodes the JSON response into out.
func (c *Client) requestJSON(ctx context.Context, method, target string, body io.Reader, out any) error {
	res, err := c.send(ctx, method, target, body, cache.Token{})
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if err := json.NewDecoder(res.Body).Decode(out); err != nil {
		return fmt.Errorf("answer of service %s: %w", c.Service, err)
	}
	return nil
}

// send sends a request, with the token t unless t is zero. It returns the response if its status is
// 200, and otherwise the Failure that the response contains.
func (c *Client) send(ctx context.Context, method, target string, body io.Reader, t cache.Token) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://lateral"+target, body)
	if err != nil {
		return nil, err
	}
	if !t.IsZero() {
		req.Header.Set(tokenHeader, t.String())
	}
	res, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("service %s (%s): %w", c.Service, c.Socket, err)
	}
	if res.StatusCode == http.StatusOK {
		return res, nil
	}
	defer res.Body.Close()
	return nil, decodeFailure(res.StatusCode, io.LimitReader(res.Body, maxFailureBody))
}

// decodeFailure decodes the body of an error response into a *Failure.
func decodeFailure(status int, r io.Reader) error {
	var w struct{ Error *Failure }
	b, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(b, &w)
	}
	if err != nil || w.Error == nil {
		return &Failure{Status: status, Code: "internal", Saw: fmt.Sprintf("HTTP status %d: %.200q", status, b)}
	}
	w.Error.Status = status
	return w.Error
}
