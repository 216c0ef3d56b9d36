// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"slices"
	"strings"

	"lateral/internal/base/javaser"
)

// A Generation describes one version of the JCS protocol. Two generations can talk to each other
// only if they use the same root Java package.
type Generation struct {
	Name string // "1.3", "1.3.3", "2", "3", "4"
	// Family is the version as shown in the status, such as "jcs-2". JCS 1.3 and 1.3.3 share
	// "jcs-1.3".
	Family string
	Root   string // the root Java package, such as "org.apache.jcs"
	// Framed is true if each message is a separate Java stream with a length prefix (JCS 3 and 4).
	// Otherwise the whole connection is one Java stream.
	Framed bool

	// ResetEvery is the number of messages after which Lateral sends a stream reset, which lets the
	// receiver forget the objects sent so far. It applies only if Framed is false. JCS 1.3 resets
	// its own streams in the same way. JCS 2 never sends a reset but accepts one, and without
	// resets would keep every received message in memory.
	ResetEvery int

	usesEnums                                              bool // commands and discovery kinds are Java enums, not ints
	descriptor, element, attributes, accessed, attr, group classLayout
	discovery                                              classLayout
	commands, kinds                                        map[int]*javaser.Enum
}

// A classLayout is one Java class as a particular generation declares it.
type classLayout struct {
	class *javaser.Class
	roles []fieldRole // the meaning of each entry of class.Fields
}

// A fieldRole identifies the meaning of a field, such as "key". The Java name of the field differs
// between generations.
type fieldRole string

// A fieldSpec declares one field of a Java class. className is set for reference fields only, and
// is relative to the generation's root package unless it starts with "java.".
type fieldSpec struct {
	typeCode  byte
	name      string
	role      fieldRole
	className string
}

// Class names for fieldSpec.className.
const (
	tString = "java.lang.String"
	tObject = "java.lang.Object"
	tList   = "java.util.ArrayList"
	tAttr   = "engine.behavior.IElementAttributes"
	tElem   = "engine.behavior.ICacheElement"
	tGroup  = "engine.control.group.GroupId"
	tComm   = "auxiliary.lateral.LateralCommand"
	tKind   = "utils.discovery.UDPDiscoveryMessage$BroadcastType"
	tHolder = "engine.ElementAttributes$LastAccessHolder"
)

// The serialVersionUIDs, taken from the JCS sources. Most are the same in several JCS versions.
// Enums and the records of JCS 4 have no UID, and are written with 0.
const (
	uidDescriptor = 5268222498076063575
	uidElement    = -6062305728297627263
	uidAttributes = 7814990748035017441
	uidHolder     = 3995308126685776408
	uidAttrName   = 1586079686300744198
	uidGroup      = 4626368486444860133
	uidDiscovery0 = -5332377899560951794 // the discovery message of JCS 1.3
	uidDiscovery  = -5332377899560951793
)

// Field lists that several generations share. The "old" lists belong to JCS 1.3 and 1.3.3, and the
// "new" lists to later generations.
var (
	flags      = []fieldSpec{{'Z', "IS_ETERNAL", "eternal", ""}, {'Z', "IS_LATERAL", "lateral", ""}, {'Z', "IS_REMOTE", "remote", ""}, {'Z', "IS_SPOOL", "spool", ""}}
	times      = []fieldSpec{{'J', "createTime", "created", ""}, {'J', "lastAccessTime", "accessed", ""}}
	oldTimes   = append(times[:2:2], fieldSpec{'J', "maxIdleTimeSeconds", "idle", ""}, fieldSpec{'J', "maxLifeSeconds", "life", ""}, fieldSpec{'I', "size", "size", ""})
	newTimes   = append(times[:2:2], fieldSpec{'J', "maxIdleTime", "idle", ""}, fieldSpec{'J', "maxLife", "life", ""}, fieldSpec{'I', "size", "size", ""}, fieldSpec{'J', "timeFactor", "factor", ""})
	toString   = fieldSpec{'L', "toString", "text", tString}
	attrName   = []fieldSpec{{'L', "attrName", "name", tObject}, {'L', "groupId", "group", tGroup}}
	groupID    = []fieldSpec{{'L', "cacheName", "region", tString}, {'L', "groupName", "group", tString}}
	oldMessage = []fieldSpec{{'I', "command", "command", ""}, {'J', "requesterId", "requester", ""}, {'I', "valHashCode", "hash", ""}, {'L', "ce", "element", tElem}}
	newMessage = []fieldSpec{{'J', "requesterId", "requester", ""}, {'I', "valHashCode", "hash", ""}, {'L', "ce", "element", tElem}, {'L', "command", "command", tComm}}
	oldElement = []fieldSpec{{'L', "attr", "attributes", tAttr}, {'L', "cacheName", "region", tString}, {'L', "key", "key", "java.io.Serializable"}, {'L', "val", "value", "java.io.Serializable"}}
	newElement = []fieldSpec{{'L', "attr", "attributes", tAttr}, {'L', "cacheName", "region", tString}, {'L', "key", "key", tObject}, {'L', "val", "value", tObject}}
	oldPacket  = []fieldSpec{{'I', "messageType", "kind", ""}, {'I', "port", "port", ""}, {'J', "requesterId", "requester", ""}, {'L', "cacheNames", "regions", tList}, {'L', "host", "host", tString}}
	newPacket  = []fieldSpec{{'I', "port", "port", ""}, {'J', "requesterId", "requester", ""}, {'L', "cacheNames", "regions", tList}, {'L', "host", "host", tString}, {'L', "messageType", "kind", tKind}}
)

// A generationSpec holds everything that differs between generations.
type generationSpec struct {
	name, family, root   string
	framed               bool
	reset                int
	discovery            string // class of the discovery message, relative to root
	discoveryUID         int64
	attrUID, groupUID    int64
	message, element     []fieldSpec
	attributes           []fieldSpec
	attrName, group, pkt []fieldSpec
}

// The supported JCS versions. JCS 1.3 and 1.3.3 can read each other's connections, but not each
// other's discovery messages.
var (
	JCS13 = newGeneration(generationSpec{name: "1.3", family: "jcs-1.3", root: "org.apache.jcs", reset: 70,
		discovery: "auxiliary.lateral.socket.tcp.discovery.UDPDiscoveryMessage", discoveryUID: uidDiscovery0, attrUID: uidAttrName, groupUID: uidGroup,
		message: oldMessage, element: oldElement, attributes: slices.Concat(flags, oldTimes, []fieldSpec{{'J', "version", "version", ""}}),
		attrName: slices.Concat(attrName, []fieldSpec{toString}), group: slices.Concat(groupID, []fieldSpec{toString}), pkt: oldPacket})
	JCS133 = newGeneration(generationSpec{name: "1.3.3", family: "jcs-1.3", root: "org.apache.jcs", reset: 70,
		discovery: "utils.discovery.UDPDiscoveryMessage", discoveryUID: uidDiscovery, attrUID: uidAttrName, groupUID: uidGroup,
		message: oldMessage, element: oldElement, attributes: slices.Concat(flags, oldTimes),
		attrName: slices.Concat(attrName, []fieldSpec{toString}), group: slices.Concat(groupID, []fieldSpec{toString}), pkt: oldPacket})
	JCS2 = newGeneration(generationSpec{name: "2", family: "jcs-2", root: "org.apache.commons.jcs", reset: 70,
		discovery: "utils.discovery.UDPDiscoveryMessage", discoveryUID: uidDiscovery, attrUID: uidAttrName, groupUID: uidGroup,
		message: newMessage, element: newElement, attributes: slices.Concat(flags, newTimes),
		attrName: slices.Concat(attrName, []fieldSpec{toString}), group: slices.Concat(groupID, []fieldSpec{toString}), pkt: newPacket})
	JCS3 = newGeneration(generationSpec{name: "3", family: "jcs-3", root: "org.apache.commons.jcs3", framed: true,
		discovery: "utils.discovery.UDPDiscoveryMessage", discoveryUID: uidDiscovery, attrUID: uidAttrName, groupUID: uidGroup,
		message: newMessage, element: newElement, attributes: slices.Concat(flags, newTimes), attrName: attrName, group: groupID, pkt: newPacket})
	JCS4 = newGeneration(generationSpec{name: "4", family: "jcs-4", root: "org.apache.commons.jcs4", framed: true,
		discovery: "utils.discovery.UDPDiscoveryMessage", discoveryUID: uidDiscovery,
		message: []fieldSpec{{'J', "requesterId", "requester", ""}, {'I', "valHashCode", "hash", ""}, {'L', "command", "command", tComm}, {'L', "payload", "element", tElem}},
		element: []fieldSpec{{'L', "cacheName", "region", tString}, {'L', "elementAttributes", "attributes", tAttr}, {'L', "key", "key", tObject}, {'L', "value", "value", tObject}},
		attributes: []fieldSpec{{'Z', "IsEternal", "eternal", ""}, {'Z', "IsLateral", "lateral", ""}, {'Z', "IsRemote", "remote", ""}, {'Z', "IsSpool", "spool", ""},
			{'L', "MaxIdleTime", "idle", "java.time.Duration"}, {'L', "MaxLife", "life", "java.time.Duration"}, {'L', "createTime", "created", "java.time.Instant"},
			{'L', "elementEventHandlers", "handlers", tList}, {'L', "mutableLastAccessTime", "accessed", tHolder}},
		attrName: attrName, group: groupID, pkt: newPacket})
)

// Generations lists all generations, oldest first.
var Generations = []*Generation{JCS13, JCS133, JCS2, JCS3, JCS4}

// newGeneration builds the class descriptors for a generation. Fields of the same type share one
// signature string, because Java interns these strings and so writes back references to them.
func newGeneration(t generationSpec) *Generation {
	g := &Generation{Name: t.name, Family: t.family, Root: t.root, Framed: t.framed, ResetEvery: t.reset, usesEnums: t.message[0].name != "command"}
	sigs := map[string]*javaser.String{}
	class := func(below string, uid int64, fields []fieldSpec) classLayout {
		s := classLayout{class: &javaser.Class{Name: t.root + "." + below, UID: uid, Flags: javaser.Serializable}}
		for _, f := range fields {
			jf := javaser.Field{Type: f.typeCode, Name: f.name}
			if f.className != "" {
				jf.Sig = g.typeSignature(sigs, f.className)
			}
			s.class.Fields = append(s.class.Fields, jf)
			s.roles = append(s.roles, f.role)
		}
		return s
	}
	g.descriptor = class("auxiliary.lateral.LateralElementDescriptor", uidDescriptor, t.message)
	g.element = class("engine.CacheElement", uidElement, t.element)
	g.attributes = class("engine.ElementAttributes", uidAttributes, t.attributes)
	g.accessed = class(tHolder, uidHolder, []fieldSpec{{'L', "lastAccessTime", "accessed", "java.time.Instant"}})
	g.attr = class("engine.control.group.GroupAttrName", t.attrUID, t.attrName)
	g.group = class(tGroup, t.groupUID, t.group)
	g.discovery = class(t.discovery, t.discoveryUID, t.pkt)
	if g.usesEnums {
		g.commands = enumConstants(t.root+"."+tComm, opNames[:])
		g.kinds = enumConstants(t.root+"."+tKind, kindNames[:])
	}
	return g
}

// typeSignature returns the JVM signature of a class, such as "Ljava/lang/String;". The known map
// caches the results, so that each class has a single signature object.
func (g *Generation) typeSignature(known map[string]*javaser.String, class string) *javaser.String {
	if !strings.HasPrefix(class, "java.") {
		class = g.Root + "." + class
	}
	if known[class] == nil {
		known[class] = &javaser.String{S: "L" + strings.ReplaceAll(class, ".", "/") + ";"}
	}
	return known[class]
}

func enumConstants(class string, names []string) map[int]*javaser.Enum {
	c := &javaser.Class{Name: class, Flags: javaser.Serializable | javaser.IsEnum, Super: javaser.EnumBase}
	out := map[int]*javaser.Enum{}
	for i, n := range names {
		if n != "" {
			out[i] = &javaser.Enum{Class: c, Const: &javaser.String{S: n}}
		}
	}
	return out
}

// GenerationOf returns the generation whose root package contains the class, or nil if there is
// none. JCS 1.3 and 1.3.3 share a package, and both yield JCS13.
func GenerationOf(class string) *Generation {
	for _, g := range Generations {
		if strings.HasPrefix(class, g.Root+".") {
			return g
		}
	}
	return nil
}

func (g *Generation) String() string { return g.Family }
