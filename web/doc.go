// SPDX-License-Identifier: Apache-2.0

// Package web implements Lateral's HTTP API and dashboard. A [Front] translates HTTP requests into
// commands for a node, and serves the node's status as JSON. A [Client] is the matching client for
// a service on the same host.
//
// The types are aliases. To see the fields and methods of one, run go doc on its target:
//
//	go doc lateral/internal/app/web.Client
//
// # The interface
//
// The table lists each path, the type of its response, and after a semicolon its query parameters.
// Region names and keys are URL-escaped, with a slash in a key as %2F. Except for values, metrics
// and the dashboard's page and events, every response is JSON.
//
//	GET    /metrics                                metrics for Prometheus; docs/reference/metrics.md
//	GET    /healthz                                Alive, also while regions load; 503 if the node hangs
//	GET    /readyz                                 Ready; 503 with reasons while regions are still loading from peers,
//	                                               the node is stopping, or (run --ready-nodes) the mesh has not yet been complete
//	GET    /readyz?serving                         the same, but 200 while this host forwards its clients to the primary
//	GET    /v1/status                              cache.Status
//	GET    /v1/cluster                             ClusterStatus: what lateral status shows
//	GET    /v1/regions                             []cache.RegionStatus
//	GET    /v1/regions/{region}                    cache.RegionStatus
//	GET    /v1/regions/{region}/keys               Keys; pattern=RE (over the whole key), local
//	DELETE /v1/regions/{region}/elements           Done: clears the region; local
//	GET    /v1/regions/{region}/elements/{key…}    the value's bytes, with an Element (without key
//	                                               and value) in the header Lateral-Element.
//	                                               With Accept: application/json, a complete Element, including
//	                                               the type and text of a Java value. With text/plain, only
//	                                               the text, or the error no_text if there is none
//	PUT    /v1/regions/{region}/elements/{key…}    Done: the body is the value; update, if-absent, local,
//	                                               eternal, max-life=DUR, max-idle=DUR (or unlimited),
//	                                               which override the region's settings; tag=TAG, repeatable;
//	                                               form=java|byte-array: how Java nodes see the value;
//	                                               acks=K|all|0: how many peers must acknowledge the write
//	                                               (also accepted by the deletes below)
//	POST   /v1/regions/{region}/touch/{key…}       Done: counts as an access, as reading the value does; local
//	POST   /v1/regions/{region}/take/{key…}        returns the value as GET does, and removes it, so that at
//	                                               most one caller gets it; acks
//	DELETE /v1/regions/{region}/elements/{key…}    Done; prefix (removes all keys that begin with key), local
//	DELETE /v1/regions/{region}/groups/{group}     Done; local
//	DELETE /v1/regions/{region}/tags/{tag}         Done: removes every element that has the tag; local
//	POST   /v1/verify                              cache.Verification; region=NAME (else all replicated ones), repair
//	POST   /v1/survey                              []cache.Survey: tests the connections of all members, for some seconds
//	GET    /v1/regions/{region}/java               []JavaHeld: what each Java node holds; pattern=RE, values
//	GET    /v1/regions/{region}/removals           []cache.JavaRemoval: the latest that Java nodes have sent; pattern=RE
//	GET    /v1/regions/{region}/why/{key…}         cache.Explanation
//	GET    /dashboard/                             the dashboard's web page, if the Front has a Dashboard
//	GET    /dashboard/events                       server-sent events: hello (Hello), view (View) each second, and feed (Batch)
//	                                               for the regions given with feed=REGION, or for all with a bare feed
//	GET    /dashboard/keys                         Listing; region, pattern, limit
//	GET    /dashboard/tree                         TreeLevel; region, prefix (id of a Folder), cursor
//	GET    /dashboard/clients                      the RedisClients of all hosts, and the slow commands by client
//	GET    /dashboard/element                      Shown; region, id (of Listing); does not count as an access
//	GET    /dashboard/why                          cache.Explanation and a remedy; region, id or key
//	GET    /dashboard/health                       the four tiles of the overview, with findings
//	GET    /dashboard/timeline                     charts and events; span (seconds), end (Unix time), member, region, overview
//	GET    /dashboard/usage                        memory by region, prefix, type and TTL, and the largest keys; region
//	GET    /dashboard/activity                     the keys that all hosts read and write most, over a second; region
//	POST   /dashboard/act                          Action, with the header Lateral-Action: Done or cache.Verification
//
// These routes are served only on the Unix socket:
//
//	GET    /v1/silent                              []cache.SilentMember
//	GET    /v1/recover?region=R                    Recovery: what recovering an exact region may lose; POST recovers it
//	POST   /v1/acknowledge                         clears the alert about keys that the backing tier has lost
//	POST   /v1/forget                              []cache.SilentMember: body is an id, host/service or host/service.endpoint
//	POST   /v1/remove?host=H                       cache.HostStatus: removes a host from the cluster's member list
//	POST   /v1/leave                               removes this host from the member list
//	POST   /v1/reset                               makes this host start as a new host next time; rejoin
//	GET    /v1/takeover                            Takeover: what continuing without the missing hosts may lose; POST does it
//	POST   /v1/failover?host=H                     cache.HostStatus: the new primary; without a host, the fastest replica
//	GET    /v1/secret                              Secret: the cluster's secret
//	POST   /v1/rotate                              Secret: starts replacing the secret on all hosts
//	GET    /v1/loglevel                            LogLevel
//	PUT    /v1/loglevel                            LogLevel: body is debug, info, warn or error
//	GET    /debug/pprof/                           profiles of the process; see package net/http/pprof
//
// The response to a put, a delete or a get of a value includes a token in the header X-Mesh-Stamp,
// and in Done. A GET of a value that sends this header returns that version of the element or a
// newer one, or fails with not_current.
//
// The parameter group=NAME selects a key within a group. A boolean query parameter without a value
// is true, and unknown parameters are rejected. The response to a failed request is a [Failure],
// which says what was found, why it matters, and what to do.
//
// # Sockets and access
//
// Each service listens on the Unix socket SERVICE.sock in a runtime directory that belongs to its
// user. The socket's mode is 0600, and any process that can open it has full access. The socket of
// a dead process is removed by the next program that looks for services.
//
// Each route declares the access level that it requires. [Front.ServeMetrics] serves
// only /metrics, /healthz and /readyz. [Front.ServeTCP] checks bearer tokens if it is given a Door,
// except for /healthz and the static files of the dashboard. The read-only token allows only GET
// requests. Without a Door, which is meant for loopback listeners, it answers only requests whose
// Host header refers to this machine.
//
// The server protects users' browsers from being used against it. A page from another site cannot
// change anything. The Unix socket, which ssh may forward to another machine, answers only requests
// whose Host header is a local name.
//
// The paths under /dashboard/ are not a stable interface.
//
// # Limits
//
// A value may have at most cache.MaxValue bytes. The declared length is checked before the body is
// read, and the actual length while it is read; the buffer grows only as bytes arrive. The request
// line and headers may have 256 KiB, because escaping can triple the size of a 64 KiB key. Headers
// must arrive within 5 s, and a body within 60 s. An event stream stays open as long as its reader
// keeps up.
//
// A TCP listener allows 512 connections, and 64 per address. Beyond that, it closes the oldest
// unauthenticated connection.
package web
