// SPDX-License-Identifier: Apache-2.0

package httpsession

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
)

// Defaults and limits.
const (
	DefaultIdle = 30 * time.Minute
	DefaultLife = 12 * time.Hour

	idBytes   = 32   // random bytes in a session ID
	maxCookie = 1024 // longer cookies are ignored: id and token have about 100 bytes
	maxTries  = 100  // attempts to write a session that other requests keep changing
)

// Errors of sessions.
var (
	// ErrLate means that the session cannot be changed, because the response header has been sent.
	ErrLate = errors.New("the response has already started")
	// ErrBusy means that the session could not be written, because other requests changed it at
	// every attempt.
	ErrBusy = errors.New("the session has too many concurrent writes")
)

// Config configures Sessions.
type Config struct {
	// Region is the name of the region. Use a region with Acks if sessions must survive the loss of
	// a node.
	Region string
	// Idle is how long a session lasts without a request. Zero means DefaultIdle.
	Idle time.Duration
	// Life is how long a session lasts at most after it began or was renewed. Zero means
	// DefaultLife.
	Life time.Duration

	// Name is the cookie's name. The default is __Host-session, or session if Insecure is set.
	Name     string
	SameSite http.SameSite // 0 is Lax
	// Insecure allows the cookie on connections without TLS: for development.
	Insecure bool
	// Persistent makes the cookie last as long as Config.Life, even if the browser is closed.
	Persistent bool

	// Fail writes the response for a request whose session could not be read or written. The error
	// may wrap an error of package cache, such as ErrNotReplicated, ErrNotCurrent or ErrStopping.
	// The default responds with 503 and Retry-After.
	Fail func(w http.ResponseWriter, r *http.Request, err error)
}

// Sessions manages the sessions of one program. Its methods may be called concurrently.
type Sessions struct {
	node   *lateral.Node
	store  *lateral.Store
	region *node.Region
	c      Config
}

// New returns a session manager that stores sessions in a region of n. It writes nothing to the
// region.
func New(n *lateral.Node, c Config) (*Sessions, error) {
	if c.Region == "" {
		return nil, errors.New("httpsession: Config.Region is empty; set it, as in Region: \"SessionCache\"")
	}
	st, err := n.Store(c.Region)
	if err != nil {
		return nil, err
	}
	c.Idle, c.Life, c.SameSite = cmp.Or(c.Idle, DefaultIdle), cmp.Or(c.Life, DefaultLife), cmp.Or(c.SameSite, http.SameSiteLaxMode)
	if c.Idle < 0 || c.Life < 0 {
		return nil, errors.New("httpsession: Idle or Life is negative; sessions must expire")
	}
	if c.Fail == nil {
		c.Fail = unavailable
	}
	if c.Name == "" {
		if c.Name = "__Host-session"; c.Insecure {
			c.Name = "session"
		}
	}
	return &Sessions{node: n, store: st, region: node.OfStore(st), c: c}, nil
}

func unavailable(w http.ResponseWriter, _ *http.Request, _ error) {
	w.Header().Set("Retry-After", "1")
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, "the session cannot be read or saved at the moment; try again", http.StatusServiceUnavailable)
}

// newID returns a random session ID. It cannot fail, because crypto/rand ends the program if the
// system has no randomness.
func newID() string {
	var b [idBytes]byte
	rand.Read(b[:])
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// keyOf returns the key in the region for an id.
func keyOf(id string) string {
	sum := sha256.Sum256([]byte(id))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// cookieOf returns the session ID and the write token from a request's cookie. Each is "" if it is
// missing or invalid.
func (s *Sessions) cookieOf(r *http.Request) (id, token string) {
	c, err := r.Cookie(s.c.Name)
	if err != nil || len(c.Value) > maxCookie {
		return "", ""
	}
	id, token, _ = strings.Cut(c.Value, ".")
	if len(id) != base64.RawURLEncoding.EncodedLen(idBytes) {
		return "", ""
	}
	if t, err := cache.ParseToken(token); err != nil || t.UnixMilli() > s.store.Now()+time.Minute.Milliseconds() {
		// The browser can tamper with the token, and an invalid one must not make requests fail.
		token = ""
	}
	return id, token
}

// setCookie sends id and token to the browser; an empty id deletes the cookie.
func (s *Sessions) setCookie(w http.ResponseWriter, id, token string) {
	c := &http.Cookie{Name: s.c.Name, Value: id + "." + token, Path: "/", Secure: !s.c.Insecure, HttpOnly: true, SameSite: s.c.SameSite}
	switch {
	case id == "":
		c.Value, c.MaxAge = "", -1
	case s.c.Persistent:
		c.MaxAge = int(s.c.Life / time.Second)
	}
	http.SetCookie(w, c)
	w.Header().Add("Cache-Control", `no-cache="Set-Cookie"`)
}
