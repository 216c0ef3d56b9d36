// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// prelude holds the Lua helpers that start each random program. emit appends values to the
// program's output. caught normalises the results of pcall: it reduces interpreter errors to their
// position, because Redis words them differently, and drops any values after the error. Errors that
// the program raises itself contain a "!" and are kept whole.
const prelude = `local out = {}
local function show(v, depth)
  if type(v) == 'number' then return v ~= v and 'nan' or string.format('%.17g', v + 0.5 - 0.5 == 0 and 0 or v) end
  if type(v) == 'string' then return '"' .. v .. '"' end
  if type(v) ~= 'table' then return type(v) == 'function' and 'function' or tostring(v) end
  if depth > 2 then return 'table' end
  local parts = {}
  for k, item in pairs(v) do parts[#parts + 1] = show(k, 3) .. '=' .. show(item, depth + 1) end
  table.sort(parts)
  return '{' .. table.concat(parts, ',') .. '}'
end
local function emit(...)
  for i = 1, select('#', ...) do out[#out + 1] = show((select(i, ...)), 1) end
  out[#out + 1] = '\n'
  return ...
end
local function caught(ok, e, ...)
  if not ok and type(e) == 'string' and not e:find('!', 1, true) then return ok, 'error ' .. (e:match('^user_script:%d+:') or '') end
  if not ok then return ok, e end
  return ok, e, ...
end
local function id(...) return ... end
local kept, meta = {}, {}
for _, event in ipairs{'add', 'sub', 'mul', 'div', 'mod', 'pow', 'concat', 'call'} do
  meta['__' .. event] = function(a, b) emit(event, a, b) return #event, 0 end
end
meta.__unm = function(a) return -a.v end
meta.__len = function() return 99 end
meta.__eq = function(a, b) return a.v == b.v and 1 end
meta.__lt = function(a, b) return a.v < b.v end
meta.__index = function(_, k) emit('index', k) return k end
meta.__newindex = function(t, k, v) emit('newindex', k) rawset(t, k, v) end
meta.__tostring = function(a) return 'object' .. a.v end
local function object(v) return setmetatable({v = v}, meta) end
`

// A grammar has the alternatives of each symbol. In an alternative, <symbol> is expanded, and:
//
//	<n> <s> <a> <l> <m> <f>  a variable in scope: number, string, any value, list, map, function
//	<+n>                     a new variable, in scope from the next line or block
//	<=>                      the variable last declared on this line
//	<body> <loop> <function> a block; within a loop; of a function without ...; <vararg> with it
//
// The programs avoid behaviour that Lua leaves unspecified: the order of pairs, the length of a table that has
// grown with holes, and operands changed by a call in the same expression.
var grammar = map[string][]string{
	"statement": {
		"emit(<values>)", "emit(<any>)", "emit(<library>)", "emit(<a>, <n>, <s>)",
		"local <+a> = <any>", "local <+a>, <+a>, <+a> = <values>", "local <+a>, <+a>", "local <+n>, <+s> = <number>, <string>",
		"local <+l> = <list>", "local <+m> = <map>",
		"<a> = <any>", "<a> = <logic>", "<n> = <number>", "<s> = (<string>):sub(1, 30)", "<s> = <s>:sub(1, 9) .. <word>",
		"<a> = (<multiple>)", "<a> = <values>", "<target> = <any>", "<target>, <target> = <values>",
		"<target>, <target>, <target> = <values>", "<a>, <a> = <a>, <a>", "<n>, <n>, <s> = <n>, <number>, <word>",
		"<m>, <m>.x = <map>, <any>", "<m>[<n>], <n> = <any>, <number>", "<l>[1], <l>[1] = <number>, <number>",
		"if <condition> then <body> end", "if <condition> then <body> else <body> end",
		"if <condition> then <body> elseif <condition> then <body> else <body> end", "do <body> end",
		"for <+n> = <small>, <small> do <loop> end", "for <+n> = <small>, <small>, <step> do <loop> end",
		"for <+n>, <+n> in ipairs({unpack(<l>, 1, 3)}) do <loop> end", "for <+a> in next, {<any>} do <loop> end",
		"for <+a>, <+a>, <+a>, <+a> in pairs({x = <any>}) do <loop> end", "for <+s> in (<word> .. 'a b'):gmatch('%a+') do <loop> end",
		"for <+n>, <+a> in id(ipairs)({1, 2}) do <loop> end", "for <+n> in function(_, i) if not i then return 1 end end do <loop> end",
		"do local i = 0 while i < 3 and (<condition>) do i = i + 1 <loop> end end",
		"do local i = 0 while (<condition>) and i < 2 do i = i + 1 <loop> end end",
		"do local i = 0 while true do i = i + 1 if i > 2 then break end <loop> end end",
		"do local i = 0 repeat i = i + 1 local <+a> = <any> kept[#kept + 1] = function() return <=> end <loop> until i > 2 or <=> end",
		"repeat <loop> until true",
		"local function <+f>(<+a>, <+a>) <function> end", "local <+f> = function(<+a>, ...) <vararg> end",
		"do local <+a> = <any> local <=> = function() return <=> end emit(<=>()) end",
		"do local t = {v = <any>} function t:get(<+a>) emit(self.v) <function> end emit(t:get(<values>)) end",
		"<a>, <a> = <f>(<values>)", "emit(<f>(<values>))", "emit(caught(pcall(<f>, <values>)))",
		"emit(caught(pcall(function() <function> end)))", "emit(caught(pcall(function(...) <vararg> end, <values>)))",
		"emit(caught(xpcall(function() <function> end, function(e) <n> = 7 return e, 1 end)))",
		"emit(caught(pcall(function() <body> <failure> end)))", "emit(caught(pcall(function() emit(<risky>) end)))",
		"emit(caught(pcall(function() emit(<risky>) end)))", "emit(caught(pcall(<native>, <values>)))",
		"kept[#kept + 1] = function() <n> = <n> + 1 return <a>, <n> end",
		"do local <+n> = <number> kept[#kept + 1] = function() <=> = <=> + 1 return <=> end <body> end",
		"if kept[1] then emit(kept[#kept]()) end",
		"table.insert(<l>, <number>)", "table.insert(<l>, 1, <number>)", "emit(table.remove(<l>))", "emit(table.remove(<l>, <small>))",
		"do local l = <l> l[#l + 1] = <number> end", "do local l = <l> if #l > 0 then l[#l] = nil end end",
		"do local l = <l> for i, v in ipairs(l) do l[i] = v == v and v or 0 end table.sort(l) end",
		"do local l = {<digits>} table.sort(l, function(a, b) return a % 3 < b % 3 end) emit(l) end",
		"do local m, n = <m>, 0 for k in pairs(m) do m[k] = nil n = n + 1 end emit(n, next(m)) end",
	},
	"target": {"<a>", "<a>", "<m>.x", "<m>[<key>]"},
	"key":    {"1", "2", "3", "'1'", "1.5", "0", "-1", "4711", "2^53", "'x'", "true", "<word>", "1 + 1"},
	"small":  {"0", "1", "1", "2", "3", "'2'", "-1", "1.5", "#'ab'", "(id(2))"},
	"step":   {"1", "2", "-1", "'1'", "0.75"},
	"digits": {"5, 3, 8, 1, 9, 2, 7", "<small> + 0, 4, <digits>", "6, 0, 11, <digits>"},
	"numeral": {
		"0", "1", "2", "3", "7", "10", "255", "0.5", "3.25", "0.1", "1e3", "1e15", "1e100", "0x10", "0xff", "010", "0019", ".5", "5.",
		"9007199254740993", "123456789012345", "1e-7", "4294967296",
	},
	"numeric": {
		"'1'", "'010'", "'0755'", "' 12 '", "'0x1F'", "'1e2'", "'-3'", "'2.50'", "'.5'", "'+4'", "'09'", "'\\t7\\n'", "ARGV[1]",
	},
	"word": {
		"''", "'a'", "'abc'", "'Hello World'", "'a,b,,c'", `"x\0y"`, `'\255\195\132'`, "[[goto]]", "'%d'", "'10'", "'9'",
		"'0b1'", "'1_0'", "'0o7'", "'1e'", "'key:12:x'",
	},
	"operand": {"<number>", "<number>", "<numeric>"},
	"number": {
		"<n>", "<n>", "<numeral>", "<numeral>", "<operand> + <operand>", "<operand> - <operand>", "<operand> * <operand>",
		"<operand> / <operand>", "<operand> % <operand>", "(<number>)", "- <n>", "- <numeric>", "(-7)", "2 ^ 3 ^ 2", "-2 ^ 2", "2 ^ -1", "<small> ^ 3",
		"#<s>", "#<l>", "#<constructor>", "math.floor(<operand>)", "math.ceil(<operand>)", "math.abs(<operand>)", "math.huge",
		"math.max(<operand>, <operand>)", "math.min(<operand>, <operand>, 5)", "math.fmod(<operand>, <operand>)",
		"tonumber(<numeric>)", "select('#', <values>)", "(<condition> and <number> or <number>)", "(emit(<number>))",
		"(<l>[<small>] or 4)", "bit.band(<small>, <numeric>)",
	},
	"piece": {"<string>", "<string>", "<numeral> ", "(<n> == <n> and <small> * 7.5 or 1)"},
	"string": {
		"<s>", "<s>", "<word>", "<word>", "<piece> .. <piece>", "<piece> .. <piece> .. <piece>", "(<string>)", "(<string>):upper()",
		"string.lower(<piece>)", "string.sub(<piece>, <small>, <index>)", "<s>:sub(<index>)", "string.rep(<piece>, <small>)",
		"<s>:reverse()", "type(<any>)", "tostring(<numeral>)", "tostring(not <a>)", "string.format('%5.2f|%s', <numeric>, <numeral>)",
		"(<s>:gsub(<pattern>, '[%0]'))",
	},
	"index":   {"<small>", "-2", "-100", "100", "2^40", "math.huge"},
	"pattern": {"'%a'", "'%d+'", "'(.)(.)'", "'^a'", "'[^,]*'", "''", "'()'", "'l-o'", "'%s*$'", "10"},
	"atom":    {"<a>", "<a>", "<a>", "nil", "true", "false", "<n>", "<s>", "1", "'k'", "<m>.x", "<m>[<key>]", "(id(<a>))"},
	"logic": {
		"<condition> and <any>", "<condition> or <any>", "<condition> and <any> or <any>", "(<logic>) and <any>",
		"(<logic>) or (<logic>)", "<atom> and <atom>", "<atom> or <atom>",
	},
	"condition": {
		"<atom>", "<atom>", "<logic>", "(<logic>)", "not <atom>", "not (<condition>)", "<number> <order> <number>",
		"<string> <order> <string>", "(<any>) == (<any>)", "<atom> ~= <atom>", "not <a> == <atom>",
		"object(<small> + 0) <order> object(1)", "object(<small>) == object(1)",
	},
	"order": {"<", "<=", ">", ">=", "==", "~="},
	"any": {
		"<atom>", "<atom>", "<number>", "<string>", "<logic>", "<condition>", "<constructor>", "<map>", "<multiple>", "(<multiple>)",
		"object(1) <operator> <atom>", "<atom> <operator> object(2)", "<word> .. object(1) .. <word> .. 2", "-object(3)",
		"#object(4)", "object(5).k", "object(6)(<atom>)", "tostring(object(7))", "function() end",
	},
	"operator": {"+", "-", "*", "/", "%", "^", ".."},
	"multiple": {
		"id()", "<...>", "<...>", "id(<values>)", "emit(<values>)", "unpack(<l>)", "select(2, 0, <values>)",
		"unpack(<constructor>)",
	},
	"values": {"<any>", "<any>, <any>", "<any>, <multiple>", "<multiple>", "<atom>, <atom>, <atom>, <any>"},
	"constructor": {
		"{}", "{<values>}", "{<values>}", "{<atom>, x = <multiple>}", "{x = <any>, <atom>; <multiple>}", "{<atom>, nil, <atom>, nil}",
		"{<atom>, <atom>, [4711] = 1}", "{[4711] = true}", "{" + strings.Repeat("1, ", 49) + "<atom>, y = 2, <multiple>}",
	},
	"list": {"{}", "{<number>}", "{<number>, <number>, <number>}", "{<digits>}"},
	"map":  {"{}", "{x = <any>}", "{[<key>] = <any>, goto = <any>}", "{<values>}"},
	"failure": {
		"error('!text')", "error('!text', 0)", "error('!text', 2)", "error({code = <any>})", "error()", "error({err = '!table'})",
		"assert(false, '!assert')", "assert(nil)", "cjson.decode('{bad')", "undefined()", "undefined = 1", "error(<numeric> .. '!')",
		"local function fail() error('!level', 2) end\nfail()",
	},
	"risky": {
		"<atom> + <atom>", "<word> * 2", "<atom> % <atom>", "- <a>", "<a>.x", "<a>[1]", "<atom> < <atom>", "<atom> >= <atom>",
		"'' .. (<a> == <a> and <word> or {})", "{[<atom>] = 1} and 1", "<s>:missing()", "#<n>", "<n>()", "<library>",
	},
	"native": {"assert", "type", "rawequal", "math.floor", "tonumber", "ipairs", "id", "nil", "string.char", "object(1)"},
	"library": {
		"string.byte(<piece>)", "<s>:byte(<index>, <index>)", "<s>:byte(<index>)", "string.find(<piece>, <pattern>, <index>)",
		"<s>:match(<pattern>)", "<s>:gsub(<pattern>, {a = 1, l = false}, <small>)", "string.len(<piece>)", "string.char(65, '66')",
		"tonumber(<string>)", "tonumber(<word>, 16)", "tonumber(<numeric>, 8)", "unpack(<l>, <small>, <small>)", "select(-1, 0, <values>)",
		"table.concat({<piece>, <piece>}, <piece>)", "table.getn(<l>)", "table.maxn(<m>)", "math.modf(<operand>)", "math.mod(-5, <operand>)",
		"math.sqrt(<operand>)", "math.log10(1000)", "rawget(<m>, <key>)", "getmetatable(<m>)", "getmetatable(<constructor>)",
		"string.format('%d %5s %-4x %q', <numeric>, <numeral>, <numeric>, <word>)",
		"string.format('%g %e %03d', <numeral>, <numeral>, <small>)",
		"cjson.encode({<numeral>, <word>})", "cjson.decode('[1, {\"a\": [2]}]')", "cmsgpack.unpack(cmsgpack.pack(<l>))",
	},
}

// leaves maps each recursive grammar symbol to a simpler form, which is used at the depth limit so
// that expansion terminates.
var leaves = map[string]string{
	"number": "<n>", "string": "<s>", "any": "<atom>", "condition": "<atom>", "logic": "<atom> and <atom>", "values": "<atom>",
	"multiple": "<...>", "digits": "4, 2",
}

var symbol = regexp.MustCompile(`<(\+?[a-z]+|=|\.\.\.)>`)

// An author writes one random program.
type author struct {
	random    *rand.Rand
	variables []string // variables in scope; the first letter of a name gives its type
	declared  []string // variables declared on the current line
	count     int      // number of variables generated so far
	depth     int      // nesting depth of blocks
	inLoop    bool
	inVararg  bool
	canReturn bool
}

func randomProgram(seed uint64) string {
	a := &author{random: rand.New(rand.NewPCG(seed, 0)), variables: strings.Fields("a0 aa n0 nn s0 l0 m0 f0")}
	const variables = "local a0, aa, n0, nn, s0, l0, m0, f0 = nil, 'old', 3, -2.5, 'text', {3, 1, 2}, {}, id\n"
	const state = "emit(a0, aa, n0, nn, s0, l0, m0) for i = 1, math.min(#kept, 20) do emit(kept[i]()) end\n"
	start := prelude + variables
	if seed%8 == 0 {
		start += manyConstants
	}
	return start + a.statements(8) + state + "return table.concat(out, ' ')"
}

// manyConstants is Lua code with more constants than an instruction operand in Redis's Lua can address.
var manyConstants = func() string {
	var b strings.Builder
	for i := range 256 {
		fmt.Fprintf(&b, "a0 = 'c%d' ", i)
	}
	return b.String() + "\n"
}()

func (a *author) pick(all []string) string { return all[a.random.IntN(len(all))] }

func (a *author) statements(n int) string {
	var b strings.Builder
	for range n {
		form := a.pick(grammar["statement"])
		a.declared = nil
		b.WriteString(a.expand(form, 0) + ";\n")
		if strings.Contains(form, "<+f>") {
			a.declared = a.declared[:1] // keep the function's name; its parameters are out of scope
		}
		if strings.HasPrefix(form, "local") {
			a.variables = append(a.variables, a.declared...)
		}
	}
	return b.String()
}

func (a *author) block(kind string) string {
	if a.depth == 3 {
		return ""
	}
	inner := *a
	inner.depth++
	inner.variables = slices.Clone(a.variables)
	for _, name := range a.declared {
		if name[0] != 'f' { // hide the function from its own body, to prevent recursion
			inner.variables = append(inner.variables, name)
		}
	}
	switch kind {
	case "loop":
		inner.inLoop = true
	case "function", "vararg":
		inner.inLoop = false
		inner.inVararg = kind == "vararg"
		inner.canReturn = true
	}
	text := "\n" + inner.statements(a.random.IntN(4))
	a.count = inner.count
	switch ending := a.random.IntN(6); {
	case ending == 0 && inner.inLoop:
		text += "do break end\n"
	case ending == 1 && inner.canReturn, ending < 5 && (kind == "function" || kind == "vararg"):
		text += inner.expand("do return <values> end\n", 0)
	}
	return text
}

func (a *author) expand(form string, depth int) string {
	return symbol.ReplaceAllStringFunc(form, func(match string) string {
		name := match[1 : len(match)-1]
		switch {
		case name == "=":
			return a.declared[len(a.declared)-1]
		case name == "..." && a.inVararg:
			return "..."
		case name == "...":
			return "id(1, nil)"
		case name[0] == '+':
			a.count++
			a.declared = append(a.declared, name[1:]+strconv.Itoa(a.count))
			return a.declared[len(a.declared)-1]
		case len(name) == 1:
			return a.pick(slices.DeleteFunc(slices.Clone(a.variables), func(v string) bool { return v[:1] != name }))
		case grammar[name] == nil:
			return a.block(name)
		case depth > 2+a.random.IntN(3) && leaves[name] != "":
			return a.expand(leaves[name], depth+1)
		}
		return a.expand(a.pick(grammar[name]), depth+1)
	})
}
