# SPDX-License-Identifier: Apache-2.0
# Two web hosts, each with a Lateral beside it: the application speaks to Redis at
# 127.0.0.1:6379. The name lateral-peers is answered with the addresses of both.
#
#   docker compose -f contrib/container/compose.yaml up -d
#   docker compose -f contrib/container/compose.yaml up -d web1     a new image: one after the other
#   docker compose -f contrib/container/compose.yaml exec lateral1 /usr/bin/lateral mesh
#
# After the engine's own start do up -d once more: Docker 20.10 may start what shares a
# network before the container that holds it. docker-compose 1.29 does as well. podman-compose 1.0.3, of Debian 12, knows no
# aliases of networks (KeyError): take a later one.

# A host's network is that of a container that never ends, as in a pod of Kubernetes:
# were it web1's, each new image of web would take it, and the sessions, from Lateral.
x-pod: &pod
  image: registry.k8s.io/pause:3.10
  restart: unless-stopped
  networks:
    default:
      aliases: [lateral-peers]
  # ports: of web belong here

x-web: &web
  image: web # yours
  environment:
    REDIS_URL: redis://127.0.0.1:6379
  restart: unless-stopped

x-lateral: &lateral
  image: lateral
  # Healthy only once it was linked with the other.
  command: [run, --service, web, --config, /etc/lateral, --resp, "127.0.0.1:6379", --resp-map, 0=SessionCache, --ready-nodes, "2"]
  mem_limit: 512m # Lateral takes it as its maxmemory
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 2m # sessions are handed over
  restart: unless-stopped
  healthcheck:
    test: [CMD, /usr/bin/lateral, ready]
    interval: 5s

services:
  pod1:
    <<: *pod
    hostname: host1 # with Persist=true, nodes wait for each other by this name
  pod2:
    <<: *pod
    hostname: host2
  web1:
    <<: *web
    network_mode: "service:pod1"
    depends_on: [lateral1] # started before web, stopped after it
  web2:
    <<: *web
    network_mode: "service:pod2"
    depends_on: [lateral2]
  lateral1:
    <<: *lateral
    network_mode: "service:pod1"
    volumes: ["./cache.ccf:/etc/lateral/cache.ccf:ro", "state1:/var/lib/lateral"]
  lateral2:
    <<: *lateral
    network_mode: "service:pod2"
    volumes: ["./cache.ccf:/etc/lateral/cache.ccf:ro", "state2:/var/lib/lateral"]

# The state directories, for Persist=true in cache.ccf.
volumes:
  state1:
  state2:
