// SPDX-License-Identifier: Apache-2.0

// Package web is the HTTP API: it turns requests into commands for a node and its status into
// JSON, and contains the client that does the reverse.
//
// # The interface
//
// Paths, with their parameters and answers. A region's name and a key are escaped as in URLs (a
// slash in a key as %2F); every answer except a value is JSON.
//
//	GET    /metrics                                metrics for Prometheus; docs/reference/metrics.md
//	GET    /healthz                                Alive, also while regions load; 503 if the node hangs
//	GET    /readyz                                 Ready; 503 with named reasons while regions lack what peers hold,
//	                                               the node stops, or (run --ready-nodes) the mesh was not complete yet
//	GET    /readyz?serving                         the same, but 200 while the primary answers this host's clients
//	GET    /v1/status                              cache.Status
//	GET    /v1/cluster                             ClusterStatus: what lateral status shows
//	GET    /v1/regions                             []cache.RegionStatus
//	GET    /v1/regions/{region}                    cache.RegionStatus
//	GET    /v1/regions/{region}/keys               Keys; pattern=RE (over the whole key), local
//	DELETE /v1/regions/{region}/elements           Done: clears the region; local
//	GET    /v1/regions/{region}/elements/{key…}    the value's bytes, and Element (without key
//	                                               and value) in the header Lateral-Element;
//	                                               with Accept: application/json all as Element, and
//	                                               type and text of a Java value; with text/plain the
//	                                               text alone, or no_text if there is none
//	PUT    /v1/regions/{region}/elements/{key…}    Done: body is the value; update, if-absent, local,
//	                                               eternal, max-life=DUR, max-idle=DUR (or unlimited),
//	                                               in place of the region's; tag=TAG, once for each
//	                                               form=java|byte-array: what the value is to Java nodes
//	                                               acks=K|all|0: how many peers must acknowledge it first
//	                                               (also of the deletes below)
//	POST   /v1/regions/{region}/touch/{key…}       Done: counts as an access, as the get of a value does; local
//	POST   /v1/regions/{region}/take/{key…}        as GET of a value, and removes it: at most one
//	                                               caller gets it; acks
//	DELETE /v1/regions/{region}/elements/{key…}    Done; a key that ends in ":" is a prefix; local
//	DELETE /v1/regions/{region}/groups/{group}     Done; local
//	DELETE /v1/regions/{region}/tags/{tag}         Done: removes every element that has the tag; local
//	POST   /v1/verify                              cache.Verification; region=NAME (else all replicated ones), repair
//	POST   /v1/survey                              []cache.Survey: tests the connections of all members, for some seconds
//	GET    /v1/regions/{region}/java               []JavaHeld: what each Java node holds; pattern=RE, values
//	GET    /v1/regions/{region}/removals           []cache.JavaRemoval: the latest that Java nodes have sent; pattern=RE
//	GET    /v1/regions/{region}/why/{key…}         cache.Explanation
//	GET    /dashboard/                             the web page for people, if there is one
//	GET    /dashboard/events                       server-sent events: hello (Hello), view (View) each second, feed (Batch)
//	                                               of the regions named with feed=REGION, of all with feed alone
//	GET    /dashboard/keys                         Listing; region, pattern, limit
//	GET    /dashboard/tree                         TreeLevel; region, prefix (id of a Folder), cursor
//	GET    /dashboard/clients                      the RedisClients of all hosts, and the slow commands by client
//	GET    /dashboard/element                      Shown; region, id (of Listing); does not count as an access
//	GET    /dashboard/why                          cache.Explanation and a remedy; region, id or key
//	GET    /dashboard/health                       the four answers of the overview, with findings
//	GET    /dashboard/timeline                     charts and events; span (seconds), end (Unix time), member, region, overview
//	GET    /dashboard/usage                        memory by region, prefix, type and TTL, and the largest keys; region
//	GET    /dashboard/activity                     the keys that all hosts read and write most, over a second; region
//	POST   /dashboard/act                          Action, with the header Lateral-Action: Done or cache.Verification
//
// And only on the socket:
//
//	GET    /v1/silent                              []cache.SilentMember
//	GET    /v1/recover?region=R                    Recovery: what recovering an exact region may lose; POST recovers it
//	POST   /v1/acknowledge                         []cache.Partition: those whose alerts it has ended
//	POST   /v1/forget                              []cache.SilentMember: body is an id, host/service or host/service.endpoint
//	POST   /v1/remove?host=H                       cache.HostStatus: takes a host off the list of hosts
//	POST   /v1/leave                               takes this host off it
//	POST   /v1/reset                               its next start is that of a new host; rejoin
//	GET    /v1/takeover                            Takeover: what going on without the missing hosts may lose; POST does it
//	POST   /v1/failover?host=H                     cache.HostStatus: the new primary; without a host, the fastest other copy
//	GET    /v1/secret                              Secret: the cluster's
//	POST   /v1/rotate                              Secret: begins to replace it on all hosts
//	GET    /v1/loglevel                            LogLevel
//	PUT    /v1/loglevel                            LogLevel: body is debug, info, warn or error
//	GET    /debug/pprof/                           profiles of the process, as package net/http/pprof has them
//
// The answers to a put, a deletion and a get of a value have a token in the header X-Mesh-Stamp
// (Done has it, too). A GET of a value with such a header answers with that version of the
// element or a newer one, or fails with not_current.
//
// group=NAME selects a key in a group. Options are query parameters; one without a value is
// true; unknown ones are refused. The answer to a request that fails is a Failure: what was
// found, why it matters, what to do.
//
// # Sockets
//
// Each service has one socket, SERVICE.sock, in a runtime directory that belongs to the user.
// Its mode is 0600, and every process that can open it may do everything. The socket of a dead
// process is removed by the next program that looks for services.
//
// Each route names the access that it needs (routes.go). ServeMetrics offers /metrics, /healthz and /readyz alone.
// By TCP (ServeTCP) a Door checks bearer tokens, except for /healthz and the page; with the
// token for reading only GET is allowed. Without a Door, which is for loopback, only requests for
// names of this machine are answered.
//
// Users' browsers are protected: a page of another site cannot change anything, and through a
// socket, which ssh may forward to another machine, only requests for names of that machine are
// answered. The paths under /dashboard/ are no stable interface.
//
// # Limits
//
// A value has at most cache.MaxValue bytes. The declared length is checked before anything is
// read, and the length that arrives while it is read; the buffer grows as bytes arrive. Request
// line and headers: 256 KiB (a key of 64 KiB may be escaped threefold). Headers must arrive within
// 5 s, a body within 60 s. A stream of events lasts as long as its reader keeps up, see
// events.go. By TCP there are at most 512 connections, 64 per address; beyond that the oldest
// unauthenticated one is closed.
package web
