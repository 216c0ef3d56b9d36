// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"strconv"
	"strings"
)

// readRespMap returns the databases and prefixes of a RespMap, joined by commas.
func readRespMap(raw string) (any, *problem) {
	var list []string
	var remark *problem
	for part := range strings.SplitSeq(hashComment.ReplaceAllString(" "+asUTF8(raw), ""), ",") {
		items := splitList(part)
		for i, item := range items {
			if n, err := strconv.ParseUint(item, 10, 16); err == nil {
				items[i] = strconv.FormatUint(n, 10)
			} else if !isPrefix(item) {
				whole := unquote(part)
				if !isPrefix(whole) || i > 0 || strings.Contains(whole, ";") {
					return refuse(item, "is neither a database (0 to 65535) nor a key prefix that ends in *", "write a list such as 0,session:*")
				}
				items, remark = []string{whole}, &problem{quote(whole) + " contains a blank", "it is read as one prefix", "if several are meant, end each with *", Warning}
				break
			}
		}
		list = append(list, items...)
	}
	return strings.Join(list, ","), remark
}

func isPrefix(s string) bool {
	return len(s) > 1 && strings.HasSuffix(s, "*") && !strings.Contains(s, "=")
}

// checkRespMap rejects a database or key prefix that is already mapped to another region.
func (r *reader) checkRespMap(g *Region, b *block) {
	if g.Name == "" {
		return
	}
	e := entry{key: b.prefix + ".RespMap", pos: b.set[must(scopeCache, "RespMap")].pos}
	for _, item := range readList(g.RespMap) {
		if first := r.mapped[item]; first != "" {
			r.fs.explain(e.pos, r.fs.add(Error, e.pos, e.key, quote(item)+" is already mapped to region "+printable(first),
				"a key can be in one region only", "map it once, in a region rather than in jcs.default"))
		}
		r.mapped[item] = cmp.Or(r.mapped[item], g.Name)
	}
}
