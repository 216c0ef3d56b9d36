// SPDX-License-Identifier: Apache-2.0

package resolve

import "slices"

// MarkerRegion identifies an Open-Xchange configuration, because every Open-Xchange cache.ccf
// declares it. Other region names, such as User, are too common for this.
const MarkerRegion = "OXFolderCache"

// A OXRegion describes the keys of one Open-Xchange region.
type OXRegion struct {
	Usage string // how an operator writes a key
	Texts bool   // some keys are Strings

	integers   bool // the keys are Integers, and not objects of the key class
	minIDs     int  // a key with fewer IDs is taken for a mistake, such as a forgotten context
	needsGroup bool // every key is in the group of its context

	// variants returns the other keys under which some version of Open-Xchange stores the same
	// entry as under k. It may be nil.
	variants func(k OXKey) []OXKey
	// dependents returns the keys of other entries that Open-Xchange removes together with k. It
	// may be nil.
	dependents func(k OXKey) []OXKey
	// clearsGroup is set if Open-Xchange also removes the whole group of the context with each key.
	clearsGroup bool
}

var (
	ofUser        = OXRegion{Usage: "CONTEXT:USER", minIDs: 1}
	ofUserInGroup = OXRegion{Usage: "USER --group CONTEXT", integers: true, needsGroup: true}

	// otherOXRegion describes a region whose keys are not known, except that they may use the key class.
	otherOXRegion = OXRegion{Usage: "CONTEXT:ID", minIDs: 1, variants: inContextGroup}
)

// oxRegions describes the regions that Open-Xchange shares between its nodes, by name. It has all
// such regions of the cache.ccf of version 8.19, and those of the regions defined at run time that
// hold data about users.
var oxRegions = map[string]OXRegion{
	"User":                ofUser,
	"UserAlias":           ofUser,
	"UserConfiguration":   {Usage: "CONTEXT:USER", minIDs: 1, dependents: withoutExtendedPermissions},
	"UserPermissionBits":  ofUser,
	"UserSettingMail":     ofUser,
	"UserFolderCache":     otherOXRegion,
	"Group":               {Usage: "CONTEXT:GROUP", minIDs: 1, dependents: contextList("-1")},
	"Resource":            {Usage: "CONTEXT:RESOURCE", minIDs: 1, dependents: contextList("*")},
	"OXFolderCache":       {Usage: "CONTEXT:FOLDER", minIDs: 1, variants: inContextGroup},
	"OXDBPoolCache":       {Usage: "CONTEXT, CONTEXT:SERVER or POOL:SCHEMA", variants: withoutServer},
	"MailAccount":         {Usage: "CONTEXT:ACCOUNT:USER", minIDs: 1, dependents: relatedAccounts, clearsGroup: true},
	"GlobalFolderCache":   {Usage: "CONTEXT:TREE:FOLDER", minIDs: 2, variants: withContextAsGroup, dependents: inRealTree},
	"SessionCache":        {Usage: "1:SESSION or CONTEXT:USER", minIDs: 1},
	"Context":             {Usage: "CONTEXT", integers: true, Texts: true},
	"Filestore":           {Usage: "the number of the file store", integers: true},
	"Capabilities":        ofUserInGroup,
	"CapabilitiesUser":    ofUserInGroup,
	"CapabilitiesContext": {Usage: "CONTEXT", integers: true},
}

// inContextGroup returns k as a member of the cache group named after its context number, which is
// where later Open-Xchange versions store the entry.
func inContextGroup(k OXKey) []OXKey {
	if k.grouped {
		return nil
	}
	return []OXKey{k.inGroup(k.contextGroup())}
}

// withContextAsGroup returns the key that later Open-Xchange versions use for a global folder. They
// use the context number as the cache group, and put 1 in the key's context field.
func withContextAsGroup(k OXKey) []OXKey {
	if k.grouped {
		return nil
	}
	k = k.inGroup(k.contextGroup())
	k.context = 1
	return []OXKey{k}
}

// inRealTree returns the key of the same folder in Open-Xchange's folder tree 0, from which its
// other folder trees are derived.
func inRealTree(k OXKey) []OXKey {
	return []OXKey{k.withIDs(slices.Concat([]string{"0"}, k.ids[1:])...)}
}

// withoutServer returns the key that later Open-Xchange versions use for a context's database
// assignment, which leaves out the server ID. An ID that is not a number is the name of a schema.
func withoutServer(k OXKey) []OXKey {
	if len(k.ids) != 1 {
		return nil
	}
	if _, isServer := parseInt(k.ids[0]); !isServer {
		return nil
	}
	return []OXKey{k.withIDs()}
}

// withoutExtendedPermissions returns the key of a user's configuration without the extended
// permissions, which Open-Xchange caches as a second entry.
func withoutExtendedPermissions(k OXKey) []OXKey {
	if len(k.ids) != 1 {
		return nil
	}
	return []OXKey{k.withIDs(k.ids[0], "false")}
}

// contextList returns the dependents function for a region that stores the list of all IDs in a
// context under a special ID.
func contextList(id string) func(OXKey) []OXKey {
	return func(k OXKey) []OXKey { return []OXKey{k.withIDs(id)} }
}

// relatedAccounts returns the keys of a user's list of accounts for CONTEXT:ACCOUNT:USER, and of the
// user's primary account for CONTEXT:USER.
func relatedAccounts(k OXKey) []OXKey {
	switch len(k.ids) {
	case 1:
		return []OXKey{k.withIDs("0", k.ids[0])}
	case 2:
		return []OXKey{k.withIDs(k.ids[1])}
	}
	return nil
}
