// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"lateral/cache"
	"lateral/internal/ops/health"
)

// Config configures a Collector.
type Config struct {
	Status func() cache.Status
	// Mesh derives from a Status whether the mesh is complete.
	Mesh func(cache.Status) cache.MeshStatus
	// Reasons returns why a node is not ready; nil: the reasons follow from its Status.
	Reasons func(*cache.Status) []cache.Reason
	// Sampled returns the codes of the problems that show only over time, as lateral.History.Sampled
	// does; nil: those conditions have no series.
	Sampled func() []string
	// Healthy returns the verdict on the cluster, as lateral.History.Status has it; nil: it follows from the Status of this node.
	Healthy func() bool
}

var levels = struct {
	node     *level[view]
	reasons  *level[why]
	health   *level[condition]
	endpoint *level[endpoint]
	region   *level[region]
	disk     *level[disk]
	remote   *level[remote]
	exact    *level[exact]
	order    *level[order]
	link     *level[link]
	memory   *level[memory]
	shares   *level[cache.RegionMemory]
	persist  *level[persistence]
}{
	newLevel(nil, nodeInfos, nodeFamilies),
	newLevel([]string{"reason"}, nil, reasonFamilies),
	newLevel([]string{"code"}, nil, conditionFamilies),
	newLevel([]string{"endpoint"}, endpointInfos, endpointFamilies, javaFamilies),
	newLevel([]string{"region"}, regionInfos, regionFamilies),
	newLevel([]string{"region", "auxiliary"}, diskInfos, diskFamilies),
	newLevel([]string{"region", "auxiliary"}, remoteInfos, remoteFamilies),
	newLevel([]string{"region"}, nil, exactFamilies),
	newLevel(nil, nil, orderFamilies),
	newLevel([]string{"endpoint", "peer"}, linkInfos, linkFamilies),
	newLevel(nil, nil, memoryFamilies),
	newLevel([]string{"region"}, nil, regionMemoryFamilies),
	newLevel(nil, nil, persistenceFamilies),
}

// Families lists all metrics, in the order of the documentation.
func Families() (out []Family) {
	out = append(out, levels.node.list()...)
	out = append(out, levels.reasons.list()...)
	out = append(out, levels.health.list()...)
	out = append(out, levels.memory.list()...)
	out = append(out, levels.shares.list()...)
	out = append(out, levels.persist.list()...)
	out = append(out, callFamilies()...)
	out = append(out, listResp()...)
	out = append(out, logLevel.list()...)
	out = append(out, levels.region.list()...)
	out = append(out, levels.disk.list()...)
	out = append(out, levels.remote.list()...)
	out = append(out, levels.exact.list()...)
	out = append(out, levels.order.list()...)
	out = append(out, levels.endpoint.list()...)
	out = append(out, levels.link.list()...)
	return append(out, propagation)
}

// A Collector is a prometheus.Collector of one node.
type Collector struct {
	c Config

	mu                        sync.Mutex // guards the fields below
	endpoints, regions, peers labelLimiter
}

// New returns a collector.
func New(c Config) *Collector {
	if c.Reasons == nil {
		c.Reasons = health.Reasons
	}
	return &Collector{c: c, endpoints: labelLimiter{limit: maxEndpoints}, regions: labelLimiter{limit: maxRegions}, peers: labelLimiter{limit: maxPeers}}
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(out chan<- *prometheus.Desc) {
	levels.node.describe(out)
	levels.reasons.describe(out)
	levels.health.describe(out)
	levels.endpoint.describe(out)
	levels.region.describe(out)
	levels.disk.describe(out)
	levels.remote.describe(out)
	levels.exact.describe(out)
	levels.order.describe(out)
	levels.link.describe(out)
	levels.memory.describe(out)
	levels.shares.describe(out)
	levels.persist.describe(out)
	out <- propagationDesc
}

// Collect implements prometheus.Collector. It reads the Status once.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	st := c.c.Status()
	nodes := []view{{Status: st, mesh: c.c.Mesh(st), reasons: c.c.Reasons(&st)}}
	nodes[0].healthy = c.healthy(&st, nodes[0].reasons)
	var links []link
	for i := range st.Endpoints {
		for _, l := range st.Endpoints[i].Links {
			links = append(links, link{st.Endpoints[i].Endpoint, l})
		}
	}
	endpoints, regions, peers := c.group(&st, links)
	levels.node.collect(out, rows(nodes, func(*view) []string { return nil }))
	levels.reasons.collect(out, rows(whys(nodes[0].reasons), func(w *why) []string { return []string{w.name} }))
	levels.health.collect(out, rows(conditionsOf(&st, c.c.Sampled), func(x *condition) []string { return []string{x.code} }))
	levels.endpoint.collect(out, endpoints)
	levels.region.collect(out, regions)
	levels.disk.collect(out, rows(disksOf(&st), func(d *disk) []string { return []string{c.regionName(d.region), d.Name} }))
	levels.exact.collect(out, rows(exactsOf(&st), func(x *exact) []string { return []string{c.regionName(x.region)} }))
	levels.order.collect(out, rows(orderOf(&st), func(*order) []string { return nil }))
	levels.remote.collect(out, rows(remotesOf(&st), func(r *remote) []string { return []string{c.regionName(r.region), r.Name} }))
	levels.memory.collect(out, rows([]memory{st.Memory}, func(*memory) []string { return nil }))
	levels.shares.collect(out, rows(st.Memory.Regions, func(r *cache.RegionMemory) []string { return []string{c.regionName(r.Region)} }))
	levels.persist.collect(out, rows(persistenceOf(&st), func(*persistence) []string { return nil }))
	levels.link.collect(out, peers)
	propagate(out, peers)
}

// group groups endpoints, regions and links by their labels.
func (c *Collector) group(st *cache.Status, links []link) ([]*row[endpoint], []*row[region], []*row[link]) {
	var endpoints, regions, peers []string
	for i := range st.Endpoints {
		endpoints = append(endpoints, st.Endpoints[i].Endpoint)
	}
	for i := range st.Regions {
		regions = append(regions, st.Regions[i].Region)
	}
	for i := range links {
		peers = append(peers, peerOf(&links[i].LinkStatus))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endpoints.admit(endpoints)
	c.regions.admit(regions)
	c.peers.admit(peers)
	return rows(st.Endpoints, func(e *endpoint) []string { return []string{c.endpoints.name(e.Endpoint)} }),
		rows(st.Regions, func(r *region) []string { return []string{c.regions.name(r.Region)} }),
		rows(links, func(l *link) []string {
			return []string{c.endpoints.name(l.endpoint), c.peers.name(peerOf(&l.LinkStatus))}
		})
}

// regionName returns the label of a region after group. Auxiliaries need no limit, as they are
// those of the ccf.
func (c *Collector) regionName(name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.regions.name(name)
}
