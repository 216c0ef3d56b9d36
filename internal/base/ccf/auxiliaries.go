// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// readAuxiliaries reads the auxiliaries that regions use, and reports the ones that are unused or
// undefined. It then removes the unusable ones from the regions' lists.
func (r *reader) readAuxiliaries() {
	used := r.usedAuxiliaries()
	defined := map[string]entry{}
	var names []string
	for i, e := range r.files.entries {
		if p := r.paths[i]; p.part == partAuxiliary {
			defined[p.name] = e
			names = append(names, p.name)
		}
	}
	// The built-in auxiliaries need no definition line, so add the ones that are in use first.
	if r.builtin != (Pos{}) {
		defined[builtinName] = entry{}
		r.builtinEndpoint()
	}
	if r.diskLine.key != "" {
		defined[builtinDiskName] = entry{}
		r.builtinDisk()
	}
	if _, wanted := used[builtinRemoteName]; wanted && r.remoteLine.key != "" {
		defined[builtinRemoteName] = entry{}
		r.builtinRemote()
	}
	// Read the definitions that some region uses. An unused one with a dot in its name is probably
	// a mistyped attribute.
	read := len(r.c.Auxiliaries)
	for _, name := range names {
		e := defined[name]
		if read == maxAuxiliaries {
			r.report(Error, e, fmt.Sprintf("more than %d auxiliaries", maxAuxiliaries), "each has its own listener and links", "let regions share one")
			break
		}
		if _, ok := used[name]; ok {
			read++
			r.readAuxiliary(name, e)
			continue
		}
		base, rest, _ := strings.Cut(name, ".")
		if _, ok := defined[base]; ok && rest != "" {
			r.report(Warning, e, "not a line of "+printable(base)+"'s attributes", "nothing reads it",
				"did you mean jcs.auxiliary."+printable(base)+".attributes."+printable(rest[strings.LastIndexByte(rest, '.')+1:])+"?")
			continue
		}
		r.report(Note, e, "no region uses this auxiliary", "it is not started", "list it in jcs.default or jcs.region.NAME, or remove it")
		r.readUnusedDisk(name, e)
	}
	// Report the names that regions use but no line defines.
	for _, name := range slices.Sorted(maps.Keys(used)) {
		if _, ok := defined[name]; !ok {
			r.reportUndefinedAuxiliary(name, used[name], names)
		}
	}
	// Report attribute lines of undefined auxiliaries, unless the loop above has covered the name.
	for i, e := range r.files.entries {
		p := r.paths[i]
		if p.part < partAttributes || p.part > partMatcher || r.fs.full() {
			continue
		}
		_, reported := used[p.name]
		if _, ok := defined[p.name]; ok || reported {
			continue
		}
		if r.anyMode && p.name == builtinName && len(r.laterals) == 0 {
			// The built-in endpoint may be configured although all regions are local and do not use
			// it.
			continue
		}
		r.fs.warnOnce("auxiliary "+p.name, e, "auxiliary "+printable(p.name)+" is not defined", "nothing reads the line", didYouMean(p.name, names, "remove the line"))
	}
	r.pruneLists(r.shareListeners())
	r.checkRemotes()
	r.checkObserved()
}

// reportUndefinedAuxiliary reports a name in a region's list that no line defines. The advice does
// not suggest a factory class, because a wrong guess could turn a local cache into a network
// listener.
func (r *reader) reportUndefinedAuxiliary(name string, e entry, defined []string) {
	if r.fs.full() {
		return
	}
	do := didYouMean(name, defined, "remove "+printable(name)+" from the list, or restore its jcs.auxiliary."+printable(name)+" line")
	if name == builtinDiskName && !r.anyMode {
		do += "; in a file with a Mode its DiskPath is enough"
	}
	if len(splitList(name)) > 1 {
		do = "separate the names by commas"
	}
	r.badValue(e, problem{"auxiliary " + printable(name) + " is not defined", "regions run without that auxiliary, as in JCS", do, Warning})
	// A typing error on the line has its own wording, and may have been reported already.
	i, explained := r.fs.explained[e.pos]
	if !explained {
		i = len(r.fs.list) - 1
	}
	if i >= 0 {
		r.fs.list[i].Code = CodeUndefinedAuxiliary
	}
}

// pruneLists removes the auxiliaries that do not exist from each region's list. merged maps
// auxiliaries that share a listener to the one that replaces them.
func (r *reader) pruneLists(merged map[string]string) {
	prune := func(names []string) (kept []string) {
		for _, name := range names {
			name = cmp.Or(merged[name], name)
			if _, ok := r.c.Auxiliary(name); ok && !slices.Contains(kept, name) {
				kept = append(kept, name)
			}
		}
		return kept
	}
	r.c.Default.Auxiliaries = prune(r.c.Default.Auxiliaries)
	for i := range r.c.Regions {
		r.c.Regions[i].Auxiliaries = prune(r.c.Regions[i].Auxiliaries)
	}
	// Prune the lists that Config.Effective shows too. A region with a Mode needs an endpoint, so
	// it is an error if all of its endpoints were removed.
	for _, b := range r.c.blocks {
		if !slices.Contains(b.scopes, scopeCache) {
			continue
		}
		named := readList(b.value)
		kept := prune(named)
		b.value = strings.Join(kept, ",")
		if b.native && slices.ContainsFunc(named, r.isLateral) && !slices.ContainsFunc(kept, r.isLateral) && b.written(scopeCache, "Mode") {
			r.fs.add(Error, b.pos, b.head, "the region's lateral auxiliary cannot be used", "the region's Mode needs a lateral auxiliary", "run lateral config check, and fix the warning about that auxiliary")
		}
	}
}

// usedAuxiliaries maps the name of each auxiliary in a region's list to the declaration of the
// first region that uses it.
func (r *reader) usedAuxiliaries() map[string]entry {
	used := map[string]entry{}
	for _, b := range r.c.blocks {
		for _, name := range readList(b.value) {
			if _, ok := used[name]; !ok {
				used[name] = entry{b.head, b.value, b.pos}
			}
		}
	}
	return used
}

// readAuxiliary reads the auxiliary that line e defines, with its attributes and serializer, and
// adds it to the Config if it is usable.
func (r *reader) readAuxiliary(name string, e entry) {
	// The factory class determines the kind of auxiliary and the JCS generation.
	class := javaTrim(e.value)
	g, below := genOf(class)
	m := findFactory(g, below)
	if class == valkeyFactory {
		m, g = &valkeyTierFactory, r.gen
	}
	if m == nil {
		do := "remove " + printable(name) + " from the regions that list it"
		if near := Nearest(class, factoryClasses(g)); near != "" && distance(class, near) <= 3 {
			do = "did you mean " + near + "?"
		}
		r.badValue(e, problem{quote(class) + " is not the factory of an auxiliary that Lateral knows", "its regions run without it", do, Warning})
		return
	}
	a := Auxiliary{Name: name, Kind: m.kind, Factory: class, Generation: g.String(), Where: e.pos}
	l := r.groups[e.key+".attributes"]
	if m != &valkeyTierFactory && !r.checkAttributesClass(e, l, g, m) {
		return
	}
	b := &block{prefix: e.key + ".attributes", scopes: m.scopes, gen: g, quiet: m.kind != cache.Lateral && !m.isSupportedDisk() && m != &valkeyTierFactory, set: map[*key]setting{},
		native: m == &valkeyTierFactory, head: e.key, value: class, pos: e.pos, doc: must(scopeTop, "jcs.auxiliary.NAME").doc}
	r.fill(b, l)
	// Convert the attributes according to the kind. Unsupported kinds get a warning, and keep their
	// raw values in Other.
	switch {
	case b.dropped:
	case m.kind == cache.Lateral:
		a.Lateral = r.readEndpoint(b)
	case m.isSupportedDisk():
		a.Disk = r.readDisk(b)
	case m == &valkeyTierFactory:
		a.Remote = r.readRemote(b)
	default:
		reason, do := otherDiskReason, "use the indexed disk cache (docs/jcs/disk.md), or remove it"
		if m.kind == cache.RemoteTier {
			reason, do = remoteReason, "use a Valkey or Redis server (docs/jcs/disk.md), or remove it"
		}
		r.report(Warning, e, "a "+strings.SplitN(below, ".", 3)[1]+" auxiliary", reason, do)
		a.Other = map[string]string{}
		for k, st := range b.set {
			a.Other[k.name()] = st.text
		}
	}
	if b.dropped {
		return
	}
	r.c.blocks = append(r.c.blocks, b)
	r.readSerializer(&a, e, g)
	for part, name := range map[string]string{"cacheeventlogger": "jcs.auxiliary.NAME.cacheeventlogger", "keymatcher": "jcs.auxiliary.NAME.keymatcher"} {
		if l := r.groups[e.key+"."+part]; l != nil && l.class != nil {
			r.report(Note, *l.class, "accepted, not needed", must(scopeTop, name).unneededReason, "leave it for JCS, or remove it")
		}
	}
	r.c.Auxiliaries = append(r.c.Auxiliaries, a)
}

func findFactory(g gen, below string) *factory {
	for i := range jcsFactories {
		if jcsFactories[i].gens&g != 0 && below == "auxiliary."+jcsFactories[i].class {
			return &jcsFactories[i]
		}
	}
	return nil
}

func factoryClasses(g gen) []string {
	if g == 0 {
		g = gAll
	}
	var list []string
	for _, v := range generations {
		for _, m := range jcsFactories {
			if g&v.gen&m.gens != 0 {
				list = append(list, v.root+"auxiliary."+m.class)
			}
		}
	}
	list = append(list, valkeyFactory)
	return list
}

// checkAttributesClass checks the line that names an auxiliary's attributes class, and reports
// whether the auxiliary is usable. JCS 1.3 to 3 skip an auxiliary if the line is missing or wrong.
// JCS 4 does not need it.
func (r *reader) checkAttributesClass(e entry, l *lineGroup, g gen, m *factory) bool {
	want := g.root() + "auxiliary." + m.attrs
	why := "JCS " + g.String() + " skips the auxiliary, and so does Lateral: its regions run without it"
	if g == g4 {
		why = "the line is ignored"
	}
	switch {
	case l == nil || l.class == nil:
		if g == g4 {
			return true
		}
		r.report(Warning, entry{e.key + ".attributes", "", e.pos}, "missing", why, "if the auxiliary is wanted, add "+printable(e.key)+".attributes="+want)
	case javaTrim(l.class.value) != want:
		r.badValue(*l.class, problem{quote(l.class.value) + " is not the class of these attributes", why, "if the auxiliary is wanted, write " + want, Warning})
	default:
		return true
	}
	return g == g4
}

// readSerializer reads the serializer of an auxiliary, if it has one.
func (r *reader) readSerializer(a *Auxiliary, e entry, g gen) {
	l := r.groups[e.key+".serializer"]
	if l == nil || l.class == nil {
		if l != nil {
			r.report(Warning, l.lines[0], "attributes of a serializer without its class", "nothing reads the line", "add "+e.key+".serializer="+g.root()+"utils.serialization.StandardSerializer")
		}
		return
	}
	class := javaTrim(l.class.value)
	_, below := genOf(class)
	b := &block{prefix: e.key + ".serializer.attributes", scopes: []scope{scopeSerializer}, gen: g, quiet: true, set: map[*key]setting{}}
	// Only the encrypting serializer takes attributes.
	switch below {
	case "utils.serialization.StandardSerializer", "utils.serialization.CompressingSerializer", "utils.serialization.JSONSerializer":
		b.scopes = nil
		for _, line := range l.lines {
			r.report(Warning, line, "this serializer has no attributes", "nothing reads the line", "remove it")
		}
	case "utils.serialization.EncryptingSerializer":
		r.fill(b, l)
		if !b.written(scopeSerializer, "PreSharedKey") {
			r.report(Error, *l.class, "an EncryptingSerializer without a PreSharedKey", "JCS cannot instantiate it", "add "+b.prefix+".PreSharedKey=…")
		}
		a.Key, a.Cipher = b.text(scopeSerializer, "PreSharedKey"), b.text(scopeSerializer, "AesCipherTransformation")
		r.c.blocks = append(r.c.blocks, b)
	default:
		r.report(Warning, *l.class, fmt.Sprintf("%s is not a serializer of JCS", quote(class)), serializerReason, "write "+g.root()+"utils.serialization.StandardSerializer")
	}
	if a.Kind == cache.Lateral && g&g13to2 != 0 {
		r.report(Note, *l.class, "a serializer for LTCP", "JCS "+g.String()+" does not use it there", "")
	}
	a.Serializer = class
}

// shareListeners merges the auxiliaries of one service that listen on the same port, because JCS
// uses one listener for them. The later auxiliary is merged into the earlier one. It is an error if
// that would change which peers may connect. The result maps each merged name to the name that
// replaces it.
func (r *reader) shareListeners() map[string]string {
	merged := map[string]string{}
	var kept []Auxiliary
	for _, a := range r.c.Auxiliaries {
		i := slices.IndexFunc(kept, func(b Auxiliary) bool { return sameListener(a.Lateral, b.Lateral) })
		if i < 0 {
			kept = append(kept, a)
			continue
		}
		b := kept[i]
		e := entry{key: a.key("TcpListenerPort"), pos: a.posOf("TcpListenerPort")}
		saw := fmt.Sprintf("port %d, which %s also uses, at %s", a.Lateral.TcpListenerPort, printable(b.Name), b.posOf("TcpListenerPort"))
		if x, y := a.Lateral, b.Lateral; x.Secured() || y.Secured() || x.ListenOnly != y.ListenOnly || x.meetingPoint() != y.meetingPoint() ||
			x.TcpListenerHost != y.TcpListenerHost || a.Key != b.Key {
			r.report(Error, e, saw, "they differ in group, address or security, so they cannot share a listener", "give each auxiliary its own port")
			kept = append(kept, a)
			continue
		}
		r.report(Warning, e, saw, "its regions use "+printable(b.Name)+" instead, with that auxiliary's peers and settings", "list "+printable(b.Name)+" in those regions, and set their Mode where it differs")
		merged[a.Name] = b.Name
		r.c.blocks = slices.DeleteFunc(r.c.blocks, func(k *block) bool { return k.head == "jcs.auxiliary."+a.Name })
	}
	r.c.Auxiliaries = kept
	return merged
}

// sameListener reports whether two endpoints of one host want the same socket.
func sameListener(a, b *Lateral) bool {
	return a != nil && b != nil && a.Receive && b.Receive && a.TcpListenerPort != 0 && a.TcpListenerPort == b.TcpListenerPort &&
		(a.TcpListenerHost == b.TcpListenerHost || anyAddr(a.TcpListenerHost) || anyAddr(b.TcpListenerHost))
}

func anyAddr(host string) bool { return host == "" || host == "0.0.0.0" || host == "::" }
