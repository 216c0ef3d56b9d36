// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

// A lockScript is a script with which a library releases or extends a lock, and its number of
// arguments. KEYS[1] is the lock, ARGV[1] its owner.
type lockScript struct {
	Text string
	Args int
}

var lockScripts = []lockScript{
	// phpredis sessions, redlock (Python, Node, PHP), bsm/redislock, Jedis recipes
	{`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`, 1},
	{`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("unlink", KEYS[1]) else return 0 end`, 1},
	{`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("pexpire", KEYS[1], ARGV[2]) else return 0 end`, 2},
	{`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("expire", KEYS[1], ARGV[2]) else return 0 end`, 2},
	{`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("pttl", KEYS[1]) else return -3 end`, 1},
	// go-redsync
	{`local val = redis.call("GET", KEYS[1]) if val == ARGV[1] then return redis.call("DEL", KEYS[1])
		elseif val == false then return -1 else return 0 end`, 1},
	// redis-py Lock: release, reacquire, extend
	{`local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end
		redis.call('del', KEYS[1]) return 1`, 1},
	{`local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end
		redis.call('pexpire', KEYS[1], ARGV[2]) return 1`, 2},
	{`local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end
		local expiration = redis.call('pttl', KEYS[1]) if not expiration then expiration = 0 end
		if expiration < 0 then return 0 end
		local newttl = ARGV[2] if ARGV[3] == "0" then newttl = ARGV[2] + expiration end
		redis.call('pexpire', KEYS[1], newttl) return 1`, 3},
}
