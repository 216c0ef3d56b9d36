// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// A gen is a set of JCS generations. A file is written for one generation, which is recognized by
// the Java package of its class names.
type gen uint8

const (
	g13 gen = 1 << iota // org.apache.jcs
	g2                  // org.apache.commons.jcs
	g3                  // org.apache.commons.jcs3
	g4                  // org.apache.commons.jcs4

	g2to3  = g2 | g3
	g2to4  = g2 | g3 | g4
	g13to2 = g13 | g2
	g13to3 = g13 | g2 | g3
	g3to4  = g3 | g4
	gAll   = g13 | g2 | g3 | g4
)

var generations = []struct {
	gen        gen
	text, root string
}{
	{g13, "1.3", "org.apache.jcs."}, {g2, "2", "org.apache.commons.jcs."},
	{g3, "3", "org.apache.commons.jcs3."}, {g4, "4", "org.apache.commons.jcs4."},
}

func (g gen) list() []string {
	var l []string
	for _, r := range generations {
		if g&r.gen != 0 {
			l = append(l, r.text)
		}
	}
	return l
}

func (g gen) String() string { return strings.Join(g.list(), ", ") }

// root returns the package a generation's classes start with.
func (g gen) root() string {
	for _, r := range generations {
		if g == r.gen {
			return r.root
		}
	}
	return generations[0].root
}

// genOf returns the JCS generation of a class, and the class name without the generation's root
// package. The generation is 0 if the class is not part of JCS.
func genOf(class string) (g gen, below string) {
	for _, r := range generations {
		if rest, ok := strings.CutPrefix(class, r.root); ok {
			return r.gen, rest
		}
	}
	return 0, class
}

// A valueType is the syntax of a key's value.
type valueType uint8

const (
	tString valueType = iota
	tInt              // 32 bits, as Java's
	tLong
	tBool
	tClass
	tWord    // one of the key's words
	tPort    // 0 to 65535
	tAddr    // an IP address
	tList    // separated by commas, blanks around them dropped
	tServers // host:port list, by the rules of the generation
	tSeconds // a number of seconds
	tMillis  // a number of milliseconds
	tISO     // ISO-8601; a plain number is milliseconds
	tTime    // Lateral's own: Go's 10s, ISO-8601, or a number of milliseconds
	tSize    // Lateral's own: bytes, with K, M or G
	tAcks    // Lateral's own: a number of peers, all, or linked
	tRespMap // databases and key prefixes
)

var typTexts = [...]string{"text", "number", "number", "true or false", "class", "word", "port", "IP address", "list",
	"host:port list", "seconds", "milliseconds", "ISO-8601 duration", "duration", "size", "number of peers", "list"}

func (t valueType) String() string { return typTexts[t] }

// A scope is the kind of block a key belongs in.
type scope uint8

const (
	scopeTop scope = iota // top-level declarations: jcs.default, jcs.region.NAME and so on
	scopeProcess
	scopeCache
	scopeElement
	scopeLateral
	scopeDisk // common to all disk kinds
	scopeIndexed
	scopeBlock
	scopeFile
	scopeJDBC
	scopeMySQL
	scopeRemote
	scopeHTTP
	scopeValkey
	scopeSerializer
	scopePool
	scopeScheduler
	scopeServer
	scopeServerAttributes
)

// scopeTexts holds, for each scope, the key prefix and the heading that the reference uses.
var scopeTexts = [...]struct{ prefix, title string }{
	scopeTop:              {"", "Declarations"},
	scopeProcess:          {processPrefix + ".", "The process"},
	scopeCache:            {"jcs.default.cacheattributes.", "Regions"},
	scopeElement:          {"jcs.default.elementattributes.", "Elements"},
	scopeLateral:          {"jcs.auxiliary.LTCP.attributes.", "Peers"},
	scopeDisk:             {"jcs.auxiliary.DC.attributes.", "Disk"},
	scopeIndexed:          {"jcs.auxiliary.DC.attributes.", "Indexed disk"},
	scopeBlock:            {"jcs.auxiliary.DC.attributes.", "Block disk"},
	scopeFile:             {"jcs.auxiliary.DC.attributes.", "File disk (JCS 1.3.3.3 and later 1.3)"},
	scopeJDBC:             {"jcs.auxiliary.DC.attributes.", "JDBC disk (also MySQL and HSQL)"},
	scopeMySQL:            {"jcs.auxiliary.DC.attributes.", "MySQL disk"},
	scopeRemote:           {"jcs.auxiliary.RC.attributes.", "Remote tier (RMI)"},
	scopeHTTP:             {"jcs.auxiliary.RC.attributes.", "Remote tier over HTTP"},
	scopeValkey:           {"jcs.auxiliary.VC.attributes.", "Remote tier: a Valkey or Redis server"},
	scopeSerializer:       {"jcs.auxiliary.LTCP.serializer.attributes.", "Serializers"},
	scopePool:             {"thread_pool.default.", "Thread pools (also thread_pool.NAME)"},
	scopeScheduler:        {"scheduler_pool.default.", "Scheduler pools (also scheduler_pool.NAME)"},
	scopeServer:           {"", "The remote cache server"},
	scopeServerAttributes: {"jcs.remotecache.serverattributes.", "The remote cache server's attributes"},
}

// A spelling is the name, type and default that a key has in some JCS generations.
type spelling struct {
	// gens is 0 for a key that only Lateral has.
	gens gen
	name string
	typ  valueType
	def  string // the default; "" if it is empty or there is none
}

// A key is one row of the table: the definition of one setting.
type key struct {
	scope scope
	spell []spelling // the first spelling gives the key its name
	// own is the set of JCS generations that do not have this key, but in whose files Lateral
	// accepts it anyway, under its first spelling.
	own     gen
	aliases []spelling // further names that JCS accepts for the same attribute
	doc     string
	// unneededReason says why Lateral accepts the key but does not need it. It is "" if the key has
	// an effect.
	unneededReason string
	words          []string // the allowed values of a tWord
	secret         bool     // the value is masked in findings and in Effective
	example        string   // an example that the reference shows in place of an empty default
	low            int64    // the minimum of a tTime (ms) or tSize (bytes)
	// zeroOff allows a size of 0, which turns the limit off, although 0 is below the minimum.
	zeroOff bool
	// hosts says how the values on different hosts must relate. test/mistakes checks it for each key.
	hosts cache.AgreementRule
	// regionRule is set for a region's key that peers compare value by value; see RegionRules.
	regionRule *RegionRule

	// A region's key applies in every mode, unless one of these fields is set.
	onlyMode   coherence.Mode // the key applies only in this mode
	exceptMode coherence.Mode // the key does not apply in this mode
}

func (k *key) name() string { return k.spell[0].name }

// spelled returns the key's name, type and default in JCS generation g, or nil if g does not have
// the key.
func (k *key) spelled(g gen) *spelling {
	for i := range k.spell {
		if k.spell[i].gens&g != 0 {
			return &k.spell[i]
		}
	}
	if k.own&g != 0 {
		return &k.spell[0]
	}
	return nil
}

// row returns the table entry for a JCS key. The methods below refine it.
func row(s scope, gens gen, name string, t valueType, def, doc string) *key {
	return &key{scope: s, spell: []spelling{{gens, name, t, def}}, doc: doc}
}

// mine returns the table entry for a key that only Lateral has.
func mine(s scope, name string, t valueType, def, doc string) *key {
	k := row(s, 0, name, t, def, doc)
	k.own = gAll
	return k
}

// or adds an alternative spelling: the name, type and default that the key has in the given JCS
// generations.
func (k *key) or(gens gen, name string, t valueType, def string) *key {
	k.spell = append(k.spell, spelling{gens, name, t, def})
	return k
}

// alias adds a second name that some generations accept.
func (k *key) alias(gens gen, name string) *key {
	k.aliases = append(k.aliases, spelling{gens, name, k.spell[0].typ, k.spell[0].def})
	return k
}

// lateral makes Lateral honour the key in every generation.
func (k *key) lateral() *key {
	k.own = gAll
	for _, s := range k.spell {
		k.own &^= s.gens
	}
	return k
}

func (k *key) of(words ...string) *key     { k.words = words; return k }
func (k *key) unneeded(reason string) *key { k.unneededReason = reason; return k }
func (k *key) shown(like string) *key      { k.example = like; return k }
func (k *key) hidden() *key                { k.secret = true; return k }
func (k *key) orZero() *key                { k.zeroOff = true; return k }
func (k *key) least(n int64) *key          { k.low = n; return k }

func (k *key) mustAgree() *key   { k.hosts = cache.MustAgree; return k }
func (k *key) mustDiffer() *key  { k.hosts = cache.MustDiffer; return k }
func (k *key) mustMeet() *key    { k.hosts = cache.MustMeet; return k }
func (k *key) shouldAgree() *key { k.hosts = cache.MayDiffer; return k }

func (k *key) comparedAs(rule RegionRule) *key { k.regionRule = &rule; return k }

func (k *key) onlyIn(m coherence.Mode) *key { k.onlyMode = m; return k }
func (k *key) notIn(m coherence.Mode) *key  { k.exceptMode = m; return k }

// appliesTo reports whether the key has an effect in a region with mode m. m is "" for a region
// without a Mode.
func (k *key) appliesTo(m coherence.Mode) bool {
	if k.onlyMode != "" {
		return m == k.onlyMode
	}
	return k.exceptMode == "" || m != k.exceptMode
}

// keys is the table: every key of every scope, declared once. The parser, its
// checks, the reference and Config.Effective all come from it.
var keys = slices.Concat(topKeys, processKeys, cacheKeys, elementKeys, lateralKeys, diskKeys, otherDiskKeys, remoteKeys, valkeyKeys, serializerKeys, poolKeys, serverKeys)

var byScope = func() map[scope][]*key {
	m := map[scope][]*key{}
	for _, k := range keys {
		m[k.scope] = append(m[k.scope], k)
	}
	return m
}()

// byName returns the key of a scope by the name it has in the table; nil if
// there is none.
func byName(s scope, name string) *key {
	for _, k := range byScope[s] {
		if k.name() == name {
			return k
		}
	}
	return nil
}

// must returns the key with a name that is hard-coded in this package. It panics if there is none.
func must(s scope, name string) *key {
	if k := byName(s, name); k != nil {
		return k
	}
	panic(fmt.Sprintf("ccf: no key %s in scope %d", name, s))
}
