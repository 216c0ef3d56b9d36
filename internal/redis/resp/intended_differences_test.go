// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// alike reports whether two replies are equal, or differ only in a documented way.
func alike(args []string, theirs, ours string) bool {
	if theirs == ours {
		return true
	}
	for _, d := range intended {
		if d.is(args, theirs, ours) {
			return true
		}
	}
	return false
}

// intended lists the differences from Redis that docs/reference/redis.md documents. Each entry has a function that
// reports whether the difference explains two unequal replies.
var intended = []struct {
	what string
	is   func(args []string, theirs, ours string) bool
}{
	{"keys and set members are returned in a different order. So are the fields of a large hash, and of any hash in a cache region", func(args []string, theirs, ours string) bool {
		switch args[0] {
		case "HGETALL", "HKEYS", "HVALS", "HSCAN", "HRANDFIELD", "KEYS", "SCAN", "SMEMBERS", "SSCAN", "SPOP", "SRANDMEMBER", "SUNION", "SINTER", "SDIFF", "ZRANDMEMBER":
			return sorted(theirs) == sorted(ours)
		}
		return false
	}},
	{"remaining TTLs can differ slightly because of timing", func(args []string, theirs, ours string) bool {
		switch args[0] {
		case "TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME":
			var a, b int
			n, _ := fmt.Sscanf(theirs+" "+ours, "#%d #%d", &a, &b)
			return n == 2 && a > 0 && b > 0 && max(a-b, b-a) <= 5000
		}
		return false
	}},
	{"`INCRBYFLOAT` may round the last digits differently from C's long double", func(args []string, theirs, ours string) bool {
		if args[0] != "INCRBYFLOAT" && args[0] != "HINCRBYFLOAT" || strings.HasPrefix(ours, "-E") {
			return false
		}
		var a, b float64
		n, _ := fmt.Sscanf(theirs+" "+ours, "%g %g", &a, &b)
		return n == 2 && max(a-b, b-a) <= 1e-9*max(1, a, -a)
	}},
	{"`RANDOMKEY` and `HRANDFIELD` make different random choices", func(args []string, theirs, ours string) bool {
		return (args[0] == "RANDOMKEY" || args[0] == "HRANDFIELD" && len(args) == 2) && !strings.HasPrefix(theirs, "-") && !strings.HasPrefix(ours, "-") && theirs != "nil" && ours != "nil"
	}},
	{"`DBSIZE` may count expired keys, and in a cache region does not count keys that are only in a [disk tier](../jcs/disk.md). With such a tier, `SCAN` may return a key more than once", func(args []string, theirs, ours string) bool {
		var a, b int
		n, _ := fmt.Sscanf(theirs+" "+ours, "#%d #%d", &a, &b)
		return args[0] == "DBSIZE" && n == 2 && b <= a
	}},
	{"`HELLO` reports a different version and connection ID", func(args []string, theirs, ours string) bool {
		return args[0] == "HELLO" && strings.Contains(theirs, "server redis") && strings.Contains(ours, "server redis")
	}},
	{"the error for an unknown command suggests an alternative", func(args []string, theirs, ours string) bool {
		return strings.HasPrefix(theirs, "-ERR unknown command") && strings.HasPrefix(ours, theirs[:len(theirs)-1])
	}},
	{"script errors are worded differently", func(args []string, theirs, ours string) bool {
		for _, wrong := range []string{"-ERR Error compiling script (new function): user_script", "-ERR user_script:1: "} {
			if strings.HasPrefix(theirs, wrong) && strings.HasPrefix(ours, wrong) {
				return true
			}
		}
		return false
	}},
	{"`INFO` [omits some fields](info.md), and adds `lateral_…`, `protocol_errors` and Valkey's `acl_access_denied_db`", func(args []string, theirs, ours string) bool {
		return args[0] == "INFO" && namesIn(infoName, ours, theirs, "lateral_", "protocol_errors", "acl_access_denied_db")
	}},
	{"in `CLIENT LIST` and `CLIENT INFO`, `fd` is 0, `cmd` omits the subcommand, and buffers of up to 16 KiB count as 0", func(args []string, theirs, ours string) bool {
		return args[0] == "CLIENT" && (args[1] == "INFO" || args[1] == "LIST") && namesIn(clientName, ours, theirs) &&
			strings.Count(ours, "\n") == strings.Count(theirs, "\n") && told(ours) == told(theirs)
	}},
	{"`TIME` and `CLIENT ID` return different values", func(args []string, theirs, ours string) bool {
		var a, b, x int
		switch strings.Join(args, " ") {
		case "TIME":
			n, _ := fmt.Sscanf(theirs+ours, "a reads [%d %d]\na reads [%d %d]\n", &a, &x, &b, &x)
			return n == 4 && b-a >= 0 && b-a <= 5
		case "CLIENT ID":
			n, _ := fmt.Sscanf(theirs+ours, "a reads #%d\na reads #%d\n", &a, &b)
			return n == 2
		}
		return false
	}},
	{"`READONLY` and `READWRITE` return `OK`, as in Valkey", func(args []string, theirs, ours string) bool {
		return strings.HasPrefix(args[0], "READ") && strings.Contains(theirs, "cluster support disabled") && ours == "a reads OK\n"
	}},
	{"`COMMAND` omits tips, versions, complexities, some flags, and the subcommand `HELP`", func(args []string, theirs, ours string) bool {
		if args[0] != "COMMAND" || len(args) == 1 {
			return false
		}
		switch args[1] {
		case "COUNT":
			return strings.HasPrefix(ours, "a reads #")
		case "LIST":
			return namesIn(regexp.MustCompile(`[a-z.]+`), ours, theirs, append(newerCommands, "lateral.")...)
		case "DOCS":
			return strings.HasPrefix(ours, "a reads "+strings.Split(theirs, " ")[2]+" ") && strings.Contains(ours, "summary ")
		case "INFO":
			if len(args) == 2 { // COMMAND INFO without names lists all commands
				known := strings.Split(keySpecs(theirs), ";")
				return !slices.ContainsFunc(strings.Split(keySpecs(ours), ";")[1:], func(s string) bool {
					subcommand := strings.Contains(s, "|") // TestTableAsRedis compares subcommands
					return !subcommand && !slices.Contains(known, s) && !slices.Contains(newerCommands, strings.Fields(s)[0])
				})
			}
			if args[2] == "client" {
				return strings.HasPrefix(keySpecs(ours), "0;client #-2 ")
			}
			return keySpecs(theirs) == keySpecs(ours)
		}
		return false
	}},
	{"a client cannot subscribe within a transaction", func(args []string, theirs, ours string) bool {
		return strings.HasSuffix(args[0], "SUBSCRIBE") && theirs == "QUEUED" && ours == "-ERR Command not allowed inside a transaction"
	}},
	{"a subscriber receives the messages that it publishes itself after the replies to the same pipeline. Channel lists are in a different order", func(args []string, theirs, ours string) bool {
		switch args[0] {
		case "PUBLISH", "SPUBLISH", "SUNSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE", "PUBSUB":
			return sorted(theirs) == sorted(ours)
		}
		return false
	}},
}

// newerCommands are the commands and subcommands that are supported by Lateral, but missing from Redis 7.4.
var newerCommands = strings.Fields("delifeq msetex hgetdel hgetex hsetex delex digest xdelex xackdel xnack increx capa")

var (
	infoName   = regexp.MustCompile(`(?m)^[#a-z][A-Za-z0-9_ ]*`)
	clientName = regexp.MustCompile(`[a-z-]+=`)
	said       = regexp.MustCompile(`(?m)^.* (name=\S*).* (db=\d+ sub=\d+ psub=\d+).* (multi=-?\d+).* (user=\S+ redir=-?\d+ resp=\d+).*$`)
	keySpec    = regexp.MustCompile(`\[([a-z|]+ #-?\d+) [\[(][^\])]*[\])] (#-?\d+ #-?\d+ #-?\d+)`)
)

// namesIn reports whether every match of name in Lateral's reply (ours) also occurs in Redis's reply (theirs).
// Matches that start with a prefix in except are ignored.
func namesIn(name *regexp.Regexp, ours, theirs string, except ...string) bool {
	known := name.FindAllString(theirs, -1)
	for _, n := range name.FindAllString(ours, -1) {
		if !slices.Contains(known, n) && !slices.ContainsFunc(except, func(e string) bool { return strings.HasPrefix(n, e) }) {
			return false
		}
	}
	return true
}

// told extracts the fields of a CLIENT INFO reply that must be equal on Redis and Lateral.
func told(answer string) string {
	m := said.FindStringSubmatch(answer)
	return fmt.Sprint(m[min(1, len(m)):])
}

// keySpecs summarizes a COMMAND INFO reply as the number of unknown commands, followed by the name, arity and key
// positions of each known command.
func keySpecs(answer string) string {
	var out []string
	for _, m := range keySpec.FindAllStringSubmatch(answer, -1) {
		out = append(out, m[1]+" "+m[2])
	}
	return fmt.Sprintf("%d;%s", strings.Count(answer, "nil"), strings.Join(out, ";"))
}
