// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/transfer/respclient"
)

// Redis's maxmemory limits the data, whereas Lateral's limits the whole process on one host, so the
// value cannot simply be copied. But a cache grows until it reaches its limit, and must not be
// imported without one. It therefore gets Redis's limit as maxmemory-dbN, which limits a database's
// data on all hosts.

var usedDatabase = regexp.MustCompile(`(?m)^db(\d{1,9}):keys=`)

// addLimit reads the memory limit and the databases in use from INFO, which hosting providers allow
// even if they block CONFIG.
func (p *Profile) addLimit(info respclient.Reply) {
	p.MaxMemory, _ = strconv.ParseInt(info.Field("maxmemory"), 10, 64) // 0 is no limit
	for _, match := range usedDatabase.FindAllStringSubmatch(info.Text, -1) {
		p.Databases = append(p.Databases, match[1])
	}
	if len(p.Databases) == 0 {
		p.Databases = []string{"0"}
	}
	p.Partial = info.Field("cluster_enabled") == "1"
}

func (p *Plan) compareLimit(source Profile, here map[string]cache.Setting) {
	limit := strconv.FormatInt(source.MaxMemory, 10)
	if source.MaxMemory <= 0 || here["maxmemory"].Value == limit {
		return
	}
	difference := fmt.Sprintf("maxmemory is %s bytes in the source, and %s on this host", limit, here["maxmemory"].Value)
	names := limitsFor(source, here)
	if len(names) == 0 {
		p.differs("%s; it is not copied, so set LATERAL_MAXMEMORY on each host if you want another limit", difference)
		return
	}
	copier := "--settings"
	if p.cluster.Mirrors {
		copier = "the switch"
	}
	p.differs("%s; %s gives that limit to each database in use, as %s", difference, copier, strings.Join(names, ", "))
	p.LimitsCache = true
	for _, name := range names {
		p.settings = append(p.settings, name, limit)
	}
}

// limitsFor returns the names of the maxmemory-dbN settings that should get the source's limit. It
// returns none if the operator has set a limit on this host. It also returns none unless the policy
// may evict any key. Keys have different sizes in Lateral, so the same limit could otherwise reject
// writes or evict sessions that fitted in Redis.
func limitsFor(source Profile, here map[string]cache.Setting) (names []string) {
	policy, own := source.Settings["maxmemory-policy"], here["maxmemory-policy"]
	isCache := strings.HasPrefix(policy, "allkeys-") && (!isSetLocally(own) || own.Value == policy)
	if !isCache || source.Partial || isSetLocally(here["maxmemory"]) {
		return nil
	}
	for _, number := range source.Databases {
		name := "maxmemory-db" + number
		if cmp.Or(here[name].Value, "0") == "0" && here["maxmemory-policy-db"+number].Value == "" {
			names = append(names, name)
		}
	}
	return names
}
