// SPDX-License-Identifier: Apache-2.0

package openxchange

import (
	"slices"
	"strings"

	"lateral/cache"
)

// MarkerRegion identifies an Open-Xchange configuration, because every Open-Xchange cache.ccf
// declares it. Other region names, such as User, are too common for this.
const MarkerRegion = "OXFolderCache"

// Limits for a key that an operator types.
const (
	maxIDs  = 4       // each ID can double the number of keys to remove
	maxText = 1 << 10 // bytes
)

// A Region describes the keys of one Open-Xchange region.
type Region struct {
	Usage string // how an operator writes a key
	Texts bool   // some keys are Strings

	minIDs, maxIDs int  // number of IDs in a key; 0 if the keys are plain Integers
	needsGroup     bool // every key is in the group of its context
	// later versions use the context as the group, and 1 as the key's context
	folders bool
}

var (
	ofUser = Region{Usage: "CONTEXT:USER", minIDs: 1, maxIDs: 1}

	// Other describes a region of which it is only known that it uses the key class.
	Other = Region{Usage: "CONTEXT:ID", minIDs: 1, maxIDs: maxIDs}
)

// Regions describes the regions that Open-Xchange shares between its nodes, by name.
var Regions = map[string]Region{
	"User":               ofUser,
	"UserConfiguration":  ofUser,
	"UserPermissionBits": ofUser,
	"UserSettingMail":    ofUser,
	"UserFolderCache":    Other,
	"OXFolderCache":      {Usage: "CONTEXT:FOLDER", minIDs: 1, maxIDs: 1},
	"OXDBPoolCache":      {Usage: "CONTEXT:SERVER", minIDs: 1, maxIDs: 1},
	"MailAccount":        {Usage: "CONTEXT:ACCOUNT:USER", minIDs: 1, maxIDs: 2},
	"GlobalFolderCache":  {Usage: "CONTEXT:TREE:FOLDER", minIDs: 2, maxIDs: 2, folders: true},
	"SessionCache":       {Usage: "1:SESSION or CONTEXT:USER", minIDs: 1, maxIDs: 1},
	"Context":            {Usage: "CONTEXT", Texts: true},
	"Filestore":          {Usage: "the number of the file store"},
	"Capabilities":       {Usage: "USER --group CONTEXT", needsGroup: true},
}

// MayBeKey reports whether text typed by an operator could be an Open-Xchange key. In every region,
// such a key begins with a number.
func MayBeKey(typed string) bool {
	if _, name, grouped := cache.SplitGroup(typed); grouped {
		typed = name
	}
	first, _, _ := strings.Cut(typed, ":")
	_, ok := parseInt(first)
	return ok
}

// UsesKeyClass reports whether the keys of the region depend on the Form.
func (r Region) UsesKeyClass() bool { return r.maxIDs > 0 }

// Keys returns the cache keys that text typed by an operator, such as "1:42", stands for in the
// given forms. It returns none if the text does not follow r.Usage.
func (r Region) Keys(typed string, forms []Form) []string {
	group, text, grouped := cache.SplitGroup(typed)
	switch {
	case grouped:
		return inGroup(group, r.keys(text, forms))
	case r.needsGroup:
		return nil
	}
	keys := r.keys(typed, forms)
	if r.folders && len(keys) > 0 {
		context, ids, _ := strings.Cut(typed, ":")
		keys = append(keys, inGroup(context, r.keys("1:"+ids, forms))...)
	}
	return keys
}

func (r Region) keys(text string, forms []Form) (keys []string) {
	parts := strings.SplitN(text, ":", maxIDs+2)
	number, ok := parseInt(parts[0])
	ids := parts[1:]
	if !ok || len(ids) < r.minIDs || len(ids) > r.maxIDs || slices.Contains(ids, "") || len(text) > maxText {
		return nil
	}
	if !r.UsesKeyClass() {
		return []string{cache.JavaKey('I', text)}
	}
	for _, f := range forms {
		keys = append(keys, f.keys(number, ids)...)
	}
	return keys
}

func inGroup(group string, keys []string) []string {
	for i, key := range keys {
		keys[i] = cache.GroupKey(group, key)
	}
	return keys
}
