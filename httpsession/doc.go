// SPDX-License-Identifier: Apache-2.0

// Package httpsession stores the sessions of net/http programs in a region of a Lateral node, so
// that every instance behind a load balancer can use them:
//
//	s, err := httpsession.New(node, httpsession.Config{Region: "SessionCache"})
//	http.ListenAndServe(addr, s.Wrap(mux))
//
// In a handler:
//
//	ses := httpsession.From(r.Context())
//	ses.Renew()               // at each change of rights: log-in, sudo
//	ses.Set("user", "anna")
//	ses.End()                 // log-out
//
// # Security by default
//
//   - Session IDs are 256 random bits. The keys in the region are their SHA-256 hashes, so keys
//     that show up in a dashboard, a dump or a log cannot be used to take over a session.
//   - An ID that this package has not issued is never adopted: a new session always gets a new ID.
//     Renew also assigns a new ID, and invalidates the old one on all nodes.
//   - The cookie is named "__Host-session". It is Secure, HttpOnly, SameSite=Lax, valid for this
//     host only, and deleted when the browser closes.
//   - Shared caches, such as proxies and CDNs, do not show one user's page to another. Every
//     response has Vary: Cookie. A response to a browser that has or gets the cookie also has
//     Cache-Control: private, unless the handler sets that header. For pages that are the same for
//     all users, set Cache-Control: public.
//   - A session expires after 30 minutes without a request, and after 12 hours in any case.
//
// # Guarantees
//
// A session is a hash of fields. Concurrent changes, on one node or on several, are merged
// field by field, and the later of two writes to one field wins. The session is written once per
// request, before the response header is sent, and only if it has changed. A request that only
// reads writes nothing, but resets the idle time on all nodes.
//
// The cookie contains a token for the last write (see lateral.WithToken). Whichever node gets the
// next request either sees that write or fails the request.
//
// In a region with Acks, the write waits for its acknowledgements. If they do not arrive
// (cache.ErrNotReplicated), the response is 503 and the cookie is not set. The browser thus never
// relies on a login that could be lost. Config.Fail can change that response.
package httpsession
