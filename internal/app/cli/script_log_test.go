// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// logged implements the script command "logged FILE REGEXP [N]". It waits until at least N lines of FILE match. N
// defaults to 1.
func logged(ts *testscript.TestScript, neg bool, args []string) {
	re := regexp.MustCompile(args[1])
	want := 1
	if len(args) > 2 {
		want, _ = strconv.Atoi(args[2])
	}
	for late := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		text, _ := os.ReadFile(ts.MkAbs(args[0]))
		n := 0
		for line := range strings.Lines(string(text)) {
			if strings.HasSuffix(line, "\n") && re.MatchString(line) {
				n++
			}
		}
		if n >= want {
			return
		}
		if time.Now().After(late) {
			ts.Fatalf("%s has %d lines with %s, want %d:\n%s", args[0], n, args[1], want, text)
		}
	}
}

// logs implements "logs FILE COUNTS". It checks that a JSON log has every message in logKeys with the listed keys, and
// has the message counts given in the file COUNTS.
func logs(ts *testscript.TestScript, neg bool, args []string) {
	counts, first, last := map[string]int{}, "", ""
	for line := range strings.Lines(ts.ReadFile(args[0])) {
		var l map[string]any
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			ts.Fatalf("%s: %v: %s", args[0], err, line)
		}
		msg, _ := l["msg"].(string)
		level, _ := l["level"].(string)
		stamp, _ := l["time"].(string)
		if _, err := time.Parse(time.RFC3339Nano, stamp); err != nil || msg == "" || !slices.Contains([]string{"INFO", "WARN", "ERROR"}, level) {
			ts.Fatalf("%s: invalid time, level or msg in %s", args[0], line)
		}
		for _, key := range []string{"time", "level", "msg"} {
			delete(l, key)
		}
		if want, ok := logKeys[msg]; ok {
			if got := slices.Sorted(maps.Keys(l)); !slices.Equal(got, want) {
				ts.Fatalf("%s: keys %v, logKeys says %v: %s", args[0], got, want, line)
			}
		}
		counts[msg]++
		if first == "" {
			first = msg
		}
		last = msg
	}
	if first != "starting" || last != "stopped" {
		ts.Fatalf("%s begins with %q and ends with %q", args[0], first, last)
	}
	for msg := range logKeys {
		if counts[msg] == 0 {
			ts.Fatalf("%s: no line %q, which logKeys has", args[0], msg)
		}
	}
	for line := range strings.Lines(ts.ReadFile(args[1])) {
		n, msg, _ := strings.Cut(strings.TrimSpace(line), " ")
		if want, _ := strconv.Atoi(n); counts[msg] != want {
			ts.Fatalf("%s: %d lines %q, want %d:\n%s", args[0], counts[msg], msg, want, ts.ReadFile(args[0]))
		}
	}
}

// logKeys maps log messages to their sorted attribute names. Programs that parse the log rely on these names.
var logKeys = map[string][]string{
	"starting":             {"pid", "service", "version"},
	"memory limit":         {"for_data", "from", "maxmemory"},
	"listening":            {"addr", "cluster", "endpoint"},
	"started":              {"files", "service", "socket"},
	"discover: peer found": {"addr", "by", "endpoint", "id", "interface", "member"},
	"link up":              {"direction", "endpoint", "local", "peer"},
	"mesh complete":        {"links", "nodes"},
	"region filled":        {"elements", "region"},
	"ready":                {},
	"link down":            {"endpoint", "error", "lasted", "peer"},
	"no link":              {"endpoint", "error", "peer"},
	"mesh incomplete":      {"expected", "links", "missing", "nodes"},
	"peer replaced":        {"by", "endpoint", "id", "member"},
	"discover: peer left":  {"endpoint", "id", "member"},
	"shutting down: waiting for peers to catch up": {},
	"stopped": {},
}
