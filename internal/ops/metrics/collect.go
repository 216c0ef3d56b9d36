// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"context"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// Config configures a Collector.
type Config struct {
	// Status returns the node's status, as lateral.Node.Status does.
	Status func() cache.Status
	// Mesh derives from a Status whether the mesh is complete.
	Mesh func(cache.Status) cache.MeshStatus
	// Reasons returns why the node is not ready. If it is nil, the reasons are derived from the
	// Status.
	Reasons func(*cache.Status) []cache.Reason
	// History supplies the verdict. If it is nil, the verdict is derived from this node's Status alone.
	History History
}

// History is the part of lateral.History that a Collector uses.
type History interface {
	Status(context.Context) (health.Status, error)
	RecentEvents() (codes []string)
}

var (
	nodeLevel     = newMetricSet(nil, nodeInfos, nodeFamilies)
	reasonLevel   = newMetricSet([]string{"reason"}, nil, reasonFamilies)
	healthLevel   = newMetricSet([]string{"code"}, nil, conditionFamilies)
	endpointLevel = newMetricSet([]string{"endpoint"}, endpointInfos, endpointFamilies, javaFamilies)
	regionLevel   = newMetricSet([]string{"region"}, regionInfos, regionFamilies)
	diskLevel     = newMetricSet([]string{"region", "auxiliary"}, diskInfos, diskFamilies)
	remoteLevel   = newMetricSet([]string{"region", "auxiliary"}, remoteInfos, remoteFamilies)
	exactLevel    = newMetricSet([]string{"region"}, nil, exactFamilies)
	orderLevel    = newMetricSet(nil, nil, orderFamilies)
	linkLevel     = newMetricSet([]string{"endpoint", "peer"}, linkInfos, linkFamilies)
	memoryLevel   = newMetricSet(nil, nil, memoryFamilies)
	shareLevel    = newMetricSet([]string{"region"}, nil, regionMemoryFamilies)
	persistLevel  = newMetricSet(nil, nil, persistenceFamilies)
	backupLevel   = newMetricSet(nil, nil, backupFamilies)
)

// listNode returns the metrics of a node as a whole.
func listNode() []Family {
	return slices.Concat(nodeLevel.list(), reasonLevel.list(), healthLevel.list(), memoryLevel.list(), shareLevel.list(), persistLevel.list(),
		backupLevel.list(), tlsLevel.list(), certificateLevel.list())
}

// listParts returns the metrics of a node's regions, tiers, replication, endpoints and links.
func listParts() []Family {
	return slices.Concat(regionLevel.list(), diskLevel.list(), remoteLevel.list(), exactLevel.list(), orderLevel.list(),
		endpointLevel.list(), linkLevel.list(), []Family{propagation})
}

// Families lists all metrics, in the order of the documentation.
func Families() (out []Family) {
	return slices.Concat(listNode(), callFamilies(), listResp(), logLevel.list(), listParts())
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
	describe(out, slices.Concat(listNode(), listParts()))
}

// Collect implements prometheus.Collector. It reads the Status once.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	st := c.c.Status()
	node := nodeState{Status: st, mesh: c.c.Mesh(st), reasons: c.c.Reasons(&st)}
	verdict := c.verdict(&st, node.reasons)
	node.healthy = verdict.Healthy
	var links []link
	for i := range st.Endpoints {
		for _, l := range st.Endpoints[i].Links {
			links = append(links, link{st.Endpoints[i].Endpoint, l})
		}
	}
	// c.group decides which regions get their own label value, so it must run before the calls of
	// c.regionName below.
	endpoints, regions, peers := c.group(&st, links)
	nodeLevel.collect(out, single(&node))
	reasonLevel.collect(out, groupByLabels(countReasons(node.reasons), func(w *reasonCount) []string { return []string{w.name} }))
	healthLevel.collect(out, groupByLabels(c.conditionsOf(&st, &verdict), func(x *condition) []string { return []string{x.code} }))
	endpointLevel.collect(out, endpoints)
	regionLevel.collect(out, regions)
	diskLevel.collect(out, groupByLabels(disksOf(&st), func(d *disk) []string { return []string{c.regionName(d.region), d.Name} }))
	exactLevel.collect(out, groupByLabels(exactsOf(&st), func(x *exactRegion) []string { return []string{c.regionName(x.name)} }))
	orderLevel.collect(out, single(st.Order))
	remoteLevel.collect(out, groupByLabels(remotesOf(&st), func(r *remote) []string { return []string{c.regionName(r.region), r.Name} }))
	memoryLevel.collect(out, single(&st.Memory))
	shareLevel.collect(out, groupByLabels(st.Memory.Regions, func(r *cache.RegionMemory) []string { return []string{c.regionName(r.Region)} }))
	persistLevel.collect(out, single(st.Persistence))
	backupLevel.collect(out, single(backupsOf(&st)))
	collectTLS(out, &st)
	linkLevel.collect(out, peers)
	collectPropagation(out, peers)
}

// group decides which endpoints, regions and peers get their own series, and groups the items by
// their label values.
func (c *Collector) group(st *cache.Status, links []link) ([]*labelGroup[endpoint], []*labelGroup[region], []*labelGroup[link]) {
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
	return groupByLabels(st.Endpoints, func(e *endpoint) []string { return []string{c.endpoints.name(e.Endpoint)} }),
		groupByLabels(st.Regions, func(r *region) []string { return []string{c.regions.name(r.Region)} }),
		groupByLabels(links, func(l *link) []string {
			return []string{c.endpoints.name(l.endpoint), c.peers.name(peerOf(&l.LinkStatus))}
		})
}

// regionName returns the label value for a region: its name, or "other" if the last call of group
// gave it no series of its own. The names of auxiliaries are used as they are, because the ccf file
// limits their number.
func (c *Collector) regionName(name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.regions.name(name)
}
