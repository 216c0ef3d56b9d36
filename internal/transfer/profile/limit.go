// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"lateral/cache"
	"lateral/internal/transfer/respclient"
)

// Redis's maxmemory bounds the data, while Lateral's bounds the process of one host. A cache grows until it meets its
// limit, so it must not arrive without one. It gets Redis's limit as maxmemory-dbN, which bounds data on all hosts.

var usedDatabase = regexp.MustCompile(`(?m)^db(\d{1,9}):keys=`)

// addLimit reads INFO, which providers allow even if they refuse CONFIG.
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
	p.differs("%s; --settings gives that limit to each database in use, as %s", difference, strings.Join(names, ", "))
	for _, name := range names {
		p.settings = append(p.settings, name, limit)
	}
}

// limitsFor returns the settings that take the source's limit. There are none if the operator has chosen a limit here.
// Nor are there any unless every key may be evicted: keys differ in size here, so the same limit could refuse writes
// or end sessions that Redis had room for.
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
