// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
)

// luaTexts are scripts with one key and two arguments. The first ones are those of libraries:
// Laravel's Cache::add, redis-py's Lock from 8.2 on, redlock for Node, bsm/redislock,
// django-redis, rate limiters.
var luaTexts = []string{
	`return redis.call('exists',KEYS[1])<1 and redis.call('setex',KEYS[1],ARGV[2],ARGV[1])`,
	`return redis.call('exists',KEYS[1])<1 and redis.call('setex',KEYS[1],ARGV[2],ARGV[1])`,
	`local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end local expiration = redis.call('pttl', KEYS[1]) if not expiration then expiration = 0 end if expiration < 0 then return 0 end
		local newttl = tonumber(ARGV[2]) if ARGV[3] == "0" then newttl = newttl + expiration end redis.call('pexpire', KEYS[1], newttl) return 1`,
	`for i, key in ipairs(KEYS) do if redis.call("exists", key) == 1 then return 0 end end for i, key in ipairs(KEYS) do redis.call("set", key, ARGV[1], "PX", ARGV[2]) end return #KEYS`,
	`if redis.call("get", KEYS[1]) == string.sub(ARGV[1], 1) then return redis.status_reply("OK") else return redis.error_reply("no") end`,
	`if redis.call('exists', KEYS[1]) == 1 then return redis.pcall('incrby', KEYS[1], ARGV[2]) else return redis.error_reply('Key not found') end`,
	`redis.call('del', KEYS[1]) local c = redis.call('incr', KEYS[1]) if tonumber(c) == 1 then redis.call('pexpire', KEYS[1], 100000) end return { c, redis.call('pttl', KEYS[1]) > 0 }`,
	`redis.replicate_commands() local now = redis.call("TIME") local jan = now[1] - 1483228800 + now[2] / 1000000 return { jan > 0, tostring(math.max(0, 1/3)) }`,
	`return 1`,
	`return 'a'`,
	`return {1,2,'x',{3,4},nil,5}`,
	`return {1.9,true,false,'x'}`,
	`return 3.99`,
	`return -3.99`,
	`return {ok='fine'}`,
	`return {err='MY error'}`,
	`return redis.error_reply('ERR my')`,
	`return redis.error_reply('myerr')`,
	`return redis.error_reply('-My Err')`,
	`return redis.status_reply('fine')`,
	`return redis.call('SET',KEYS[1],ARGV[1])`,
	`return redis.call('GET',KEYS[1])`,
	`return redis.call('GET','nokey')`,
	`return redis.call('GET','nokey')==false`,
	`return redis.call('SET',KEYS[1],0.1+0.2) and redis.call('GET',KEYS[1])`,
	`return tostring(0.1+0.2)..' '..1e15 ..' '..1e14 ..' '..100 ..' '..1/3 ..' '..-1.5e-7`,
	`return redis.call('SET',KEYS[1],1e20) and redis.call('GET',KEYS[1])`,
	`return redis.call('INCR',KEYS[1])`,
	`return redis.pcall('INCR',KEYS[1])`,
	`return redis.pcall('INCR',KEYS[1])['err']`,
	`return {redis.pcall('NOSUCH')['err'], redis.pcall('GET')['err']}`,
	`redis.call('NOSUCH')`,
	`redis.call()`,
	`redis.call({})`,
	`return redis.call('MULTI')`,
	`return x`,
	`x = 1`,
	`local t = {} return #t`,
	`return {KEYS[1],ARGV[1],#KEYS,#ARGV}`,
	`return redis.sha1hex('a')`,
	`return cjson.encode({a=1})..cjson.encode({1,2,3})..cjson.encode({})..cjson.encode({x={1,{}}})..cjson.encode('a/b"\n')`,
	`return cjson.decode('{"a":[1,2,{"b":"c\u00e9"}],"d":null}')['a'][3]['b']`,
	`return {cjson.decode('[1.5,true,false,null,"x"]')[1]*2, cjson.decode('[null]')[1]==cjson.null and 1 or 0}`,
	`return bit.band(0xff,0x0f)+bit.bor(1,2)+bit.lshift(1,31)`,
	`return bit.tohex(255)`,
	`return {cmsgpack.unpack(cmsgpack.pack({1,'a',{2.5}}))[2], cmsgpack.pack({a=1}), cmsgpack.pack(-1,300,70000,1.5)}`,
	`return {struct.pack('>I2h',1,-2), struct.unpack('>I2h',struct.pack('>I2h',1,-2))}`,
	`return struct.pack('Lc0','5','hello')`,
	`return {struct.unpack('Lc0',struct.pack('Lc0',5,'hello'))}`,
	`return redis.call('HGETALL',KEYS[1])`,
	`redis.call('HSET','hh','a',1,'b',2) return redis.call('HGETALL','hh')`,
	`return redis.call('DEL','hh')`,
	`local s='' for i=1,5 do s=s..i end return s`,
	`return string.format('%d %5.2f %s %x',3,2.5,'x',255)`,
	`return ('x'):rep(3)..('abc'):upper()..('a,b'):gsub(',','%%')`,
	`return {string.find('hello','l'), string.match('k=v','(%w+)=(%w+)')}`,
	`return table.concat({1,2,3},',')`,
	`return {unpack({1,2,3})}`,
	`return {pcall(function() error('boom') end)}`,
	`error('boom')`,
	`error({err='MYERR custom'})`,
	`return redis.call('EXISTS',KEYS[1])<1 and redis.call('SETEX',KEYS[1],ARGV[2],ARGV[1])`,
	`return redis.call('TYPE',KEYS[1])`,
	`return redis.call('PING')`,
	`return redis.call('ECHO','x')`,
	`redis.replicate_commands() return redis.call('TIME')[1] ~= nil`,
	`return tonumber('0x10')`,
	`return math.floor(3.7)+math.max(1,5)+math.huge`,
	`return type(io)`,
	`math.randomseed(ARGV[2]) return {tostring(math.random()), math.random(1000), math.random('-5', 500)}`,
	`return {('abcd'):sub('2', '3'), ('1'):rep('2'), ('abab'):find('a', '2'), table.concat({1, 2, 3}, '0', '2'), unpack({1, 2, 3}, '2')}`,
	`return cmsgpack.unpack('\147\1\192\3')[3]`,
	`local t = {a = 1, b = 2, c = 3} for i = 1, 50 do assert(cjson.encode(t) == cjson.encode(t) and cmsgpack.pack(t) == cmsgpack.pack(t)) end`,
	`return {{double = 1.5}, {map = {a = {set = {b = true}}}}, {big_number = '12'}}`,
	`redis.setresp(3) redis.call('HSET', 'h3', 'f', 1) redis.call('SADD', 's3', 'm') return {redis.call('HGETALL', 'h3').map.f, redis.call('SMEMBERS', 's3').set.m,
		redis.call('ZINCRBY', 'z3', 2.5, 'm').double, type(redis.call('GET', 'nokey')), false, redis.call('DEL', 'h3', 's3', 'z3')}`,
	`redis.setresp(4)`,
	`return redis.sha1hex()`,
	`return #redis.call('KEYS','*')`,
	`return redis.call('SELECT',0)`,
	`return loadstring('return 5')()`,
	`return setmetatable({},{__index=function() return 7 end}).x`,
	`return redis.call('SET',KEYS[1],ARGV[1],'NX','PX',100000)`,
	`if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end`,
	`syntax error here`,
	`return 'a'..nil`,
	`return {1,nil,3}`,
	`return nil`,
	`return`,
	`goto x`,
	`return tostring(nil)..tostring(true)`,
	`return 10 == '10'`,
	`return 10 .. ''`,
	`return #ARGV[1]`,
	`local n = 0 for i = 1, ARGV[2], '10' do n = n + i end return n`,
	`for i = {}, 1 do end`,
	`return string.format('%i %u %c %o %X %e %E %g %G %.14g %x', 1, 2, 65, 8, 255, 1.5, 1.5, 1e20, 1e-10, 0.1, -1)`,
	`return string.format('%5s|%-5s|%.2s|%05d|%+d|% d|%5.1f%%|%d', 'a', 'b', 'éa', 3, 3, 3, 50, '7')`,
	`return string.format('%q', 'a"b\n\\c')`,
	`return string.format('%s', nil)`,
	`return string.format('%y', 1)`,
	`return {tonumber('1e3'), tonumber('  12  '), tonumber('010'), tonumber('0x1F'), tonumber('zz', 36), tonumber('10', 2), tonumber('1 2') == nil, tonumber('1_0') == nil, tonumber('') == nil}`,
	`return tostring(0/0) .. tostring(5/0) .. tostring(-5/0) .. tostring(123456789012345678)`,
	`return cjson.encode({1, nil, 3}) .. cjson.encode({[2] = 1})`,
	`return cjson.encode({[1] = 1, [100] = 3})`,
	`return cjson.decode('"\\ud83d"')`,
	`return table.concat(cjson.decode('[Infinity, -inf, 1e999, 0x1F, -0x1.8, +1, 01]'), ' ')`,
	`local n = cjson.decode('{"a": NaN}').a return n ~= n`,
	`return cjson.decode('.5')`,
	`return type(cjson.decode(('['):rep(1000) .. (']'):rep(1000)))`,
	`return type(cjson.decode(('['):rep(1001) .. (']'):rep(1001)))`,
	`return table.concat({tonumber('0x1.8'), tonumber('0x1p4'), tonumber('0x10000000000000000'), type(tonumber('-nan'))}, ' ')`,
	`return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 1)}`,
	`return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 5)}`,
	`redis.call('set', KEYS[1], 'v') local ok, e = pcall(redis.call, 'hget', KEYS[1], 'x') return {ok, e}`,
	`redis.call('set', KEYS[1], 'v') local e = redis.pcall('hget', KEYS[1], 'x') error(e)`,
	`return ("x").y`,
	"#!lua flags=no-writes\nreturn redis.call('set', KEYS[1], 'v')",
	"#!lua flags=nosuch\nreturn 1",
	"#!js\nreturn 1",
	"#!lua name=x\nreturn 1",
	`#!lua`,
}

// Each script in luaTexts gives the same reply as in Redis, apart from the documented differences, and leaves the
// same value in KEYS[1].
//
//ci:smoke
func TestScriptsAsRedis(t *testing.T) {
	theirs, s := respconn.Dial(t, redis(t)), newSite(t, 1, func(c *resp.Config) { c.Map = keyspace.Map{{Database: 0, Region: "Rep"}} })
	ours := respconn.Dial(t, s.socks[0])
	for _, proto := range []string{"2", "3"} {
		theirs.Do("HELLO", proto)
		ours.Do("HELLO", proto)
		for _, text := range luaTexts {
			args := []string{"EVAL", text, "1", "key", "val", "100"}
			if a, b := theirs.Do(args...), ours.Do(args...); !alike(args, a, b) {
				t.Errorf("RESP%s: %s\nRedis says   %.300s\nlateral says %.300s", proto, text, a, b)
			}
			if a, b := theirs.Do("GET", "key"), ours.Do("GET", "key"); a != b {
				t.Errorf("after %s: Redis has %q, lateral %q", text, a, b)
			}
		}
	}
}

// disturbed wraps a Store to inject a concurrent change. After the next Get, it calls the stored function once.
type disturbed struct {
	keyspace.Store
	then *atomic.Pointer[func()]
}

func (d disturbed) Get(now int64, key string) (cache.Element, bool) {
	e, ok := d.Store.Get(now, key)
	if f := d.then.Swap(nil); f != nil {
		(*f)()
	}
	return e, ok
}

// If another writer changes a key between a script's read and its write, the script is retried. An unlock script
// therefore cannot remove a lock that another owner has just taken.
func TestScriptRetriesAfterConcurrentWrite(t *testing.T) {
	var then atomic.Pointer[func()]
	s := newSite(t, 1, func(c *resp.Config) {
		open := c.Open
		c.Open = func(name string) (keyspace.Store, error) {
			r, err := open(name)
			return disturbed{r, &then}, err
		}
	})
	c := s.client(0, "2")
	const mine = `if redis.call("get", KEYS[1]) == ARGV[1] then return `
	for _, x := range []struct{ script, answer, left string }{
		{mine + `redis.call("del", KEYS[1]) else return 0 end`, "#0", "you"},
		{mine + `redis.call("pexpire", KEYS[1], 1000000) else return 0 end`, "#0", "you"},
		{mine + `redis.call("set", KEYS[1], "mine") else return 0 end`, "#0", "you"},
		{mine + `redis.call("append", KEYS[1], "x") else return 0 end`, "#0", "you"},
		{`local v = redis.call("get", KEYS[1]) redis.pcall("set", KEYS[1], v .. "2") return v`, "you", "you2"},
		{`redis.call("set", "first", 1) if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`, "#0", "you"},
	} {
		c.Expect("OK", "SET", "lock", "me")
		peer := func() {
			if _, err := s.nodes[0].Do(context.Background(), cache.Command{Op: cache.Put, Region: "Rep", Key: "lock", Value: cache.Value{Bytes: "you"}}); err != nil {
				t.Error(err)
			}
		}
		then.Store(&peer)
		c.Expect(x.answer, "EVAL", x.script, "1", "lock", "me")
		c.Expect(x.left, "GET", "lock")
		if then.Load() != nil {
			t.Errorf("%s has read nothing", x.script)
		}
	}
}

// SCRIPT KILL stops an endless script, and waiting clients are then served.
func TestScriptEnds(t *testing.T) {
	const forever = `while true do pcall(function() end) end`
	s := newSite(t, 1, withSetting("busy-reply-threshold", "0"))
	runs, waits, kills := s.client(0, "0"), s.client(0, "0"), s.client(0, "0")
	kills.Expect("-NOTBUSY No scripts in execution right now.", "SCRIPT", "KILL")
	runs.Send("EVAL", forever, "0")
	waits.Send("GET", "k") // may share an event loop with the client that sends SCRIPT KILL
	kills.Until("OK", "SCRIPT", "KILL")
	if got := runs.Receive(); !strings.Contains(got, "Script killed by user with SCRIPT KILL") {
		t.Errorf("EVAL = %s, want Script killed", got)
	}
	if got := waits.Receive(); got != "nil" {
		t.Errorf("GET = %s, want nil", got)
	}
}

// Scripts respect EVAL_RO, run inside transactions, and can select a database without affecting their client.
func TestScriptsRunInTheClientContext(t *testing.T) {
	s := newSite(t, 1)
	c := s.client(0, "0")
	c.Expect("-ERR Write commands are not allowed from read-only scripts. script: "+c.Do("SCRIPT", "LOAD", `return redis.call("set", "k", 1)`)+", on @user_script:1.", "EVAL_RO", `return redis.call("set", "k", 1)`, "0")
	c.Expect("OK", "MULTI")
	c.Expect("QUEUED", "EVAL", `return redis.call("incr", KEYS[1])`, "1", "n")
	c.Expect("QUEUED", "GET", "n")
	c.Expect("[#1 1]", "EXEC")
	c.Expect("OK", "EVAL", `redis.call("select", 2) return redis.call("set", KEYS[1], "there")`, "1", "k")
	c.Expect("nil", "GET", "k")
	s.client(0, "2").Expect("there", "GET", "k")
	c.Expect("[#0 #0]", "SCRIPT", "EXISTS", "x", "y")
	if got := c.Do("EVAL", `return redis.call("JSON.GET", "k")`, "0"); !strings.HasPrefix(got, "-ERR Unknown Redis command called from script: 'JSON.GET' (lateral: modules") {
		t.Errorf("JSON.GET in a script = %s, want an error that mentions modules", got)
	}
	if got := c.Do("EVAL", `return redis.call("get", KEYS[1])`, "1"); !strings.HasPrefix(got, "-ERR Number of keys") {
		t.Errorf("EVAL with a missing key = %s, want an error about the number of keys", got)
	}
}

// A script from SCRIPT LOAD is not evicted by many different EVAL scripts.
func TestLoadedScriptsStay(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	sum := c.Do("SCRIPT", "LOAD", "return 'loaded'")
	for i := range 1500 {
		c.Expect(fmt.Sprint("#", i), "EVAL", fmt.Sprint("return ", i), "0")
	}
	c.Expect("loaded", "EVALSHA", sum, "0")
	c.Expect("[#0 #1]", "SCRIPT", "EXISTS", strings.Repeat("0", 40), sum)
}

// Random Lua patterns give the same results as in Redis with string.find, match, gmatch and gsub.
//
//ci:smoke
func TestPatternsAsRedis(t *testing.T) {
	theirs, ours := respconn.Dial(t, redis(t)), respconn.Dial(t, newSite(t, 1).socks[0])
	item := rapid.SampledFrom(strings.Fields(`a b . %a %d %s %w %p %l %u %x %c %z %A %D %W [ab] [^a] [a-c] [%d_] [^%s] []] [^]] [a-] [%a-z] %. %% %[ %bab %b() %f[%w] %f[^a] %1 ( ) () ^ $ (a) (.-) (%w+) - [ %`))
	suffix := rapid.SampledFrom([]string{"", "", "", "*", "+", "-", "?"})
	text := rapid.StringOfN(rapid.SampledFrom([]rune("aabbcA1_ ().%-]\n")), 0, 12, -1)
	with := rapid.SampledFrom([]string{"", "x", "%0", "%1", "<%1%2>", "%%", "%x", "%", "%9"})
	const script = `local function try(f, ...) local r = {pcall(f, ...)} if not r[1] then return 'error: ' .. string.gsub(r[2], '^.-:%d+: ', '') end
			for i = 1, 6 do r[i] = tostring(r[i]) end return table.concat(r, '|') end
		local s, p, w = ARGV[1], ARGV[2], ARGV[3]
		local function all(s, p) local n, r = 0, {} for a, b in string.gmatch(s, p) do n = n + 1 r[n] = tostring(a) .. ',' .. tostring(b) if n > 20 then break end end return table.concat(r, ';') end
		return {try(string.find, s, p), try(string.find, s, p, 3), try(string.find, s, p, -2), try(string.find, s, p, 1, true), try(string.match, s, p), try(all, s, p),
			try(string.gsub, s, p, w), try(string.gsub, s, p, w, 2), try(string.gsub, s, p, {a = 'A', b = false, ab = 1}), try(string.gsub, s, p, function(x, y) return y or x ~= 'a' and x end)}`
	rapid.Check(t, func(rt *rapid.T) {
		var pattern strings.Builder
		for range rapid.IntRange(0, 5).Draw(rt, "items") {
			pattern.WriteString(item.Draw(rt, "item") + suffix.Draw(rt, "suffix"))
		}
		args := []string{"EVAL", script, "0", text.Draw(rt, "text"), pattern.String(), with.Draw(rt, "replacement")}
		if a, b := theirs.Do(args...), ours.Do(args...); a != b {
			rt.Fatalf("%q in %q with %q:\nRedis says   %s\nlateral says %s", args[4], args[3], args[5], a, b)
		}
	})
}
