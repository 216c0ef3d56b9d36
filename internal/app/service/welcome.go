// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
)

// welcome prints where a server listens and what the user can do next.
func (v *service) welcome(screen *console.Screen) {
	o := v.options
	if !v.plan.Server {
		return
	}
	// A program that reads the log gets no banner.
	if !o.logsForHumans() {
		if v.plan.Standalone() {
			v.log.Info("standalone: no other host can join; lateral invite adds a host")
		}
		return
	}
	st := v.node.Status()
	selection := ""
	if o.Service != DefaultName {
		selection = " --service " + o.Service
	}
	var text strings.Builder
	for _, row := range [][2]string{
		{"Redis", describeListeners(o.Resp)},
		{"Data", describeData(&st)},
		{"Cluster", describeCluster(&st)},
		{"Dashboard", "lateral dashboard" + selection},
		{"Add a host", v.howToAddHost(&st)},
	} {
		fmt.Fprintf(&text, "  %-12s%s\n", row[0], row[1])
	}
	screen.Printf("\nLateral %s is running; Ctrl-C stops it.\n%s\n", st.Version, text.String())
}

func describeListeners(addresses []string) string {
	if len(addresses) == 0 {
		return "no port; --port 6379 opens one"
	}
	try := "redis-cli"
	host, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return strings.Join(addresses, ", ") + "; try: redis-cli -s " + addresses[0]
	}
	if ip := net.ParseIP(host); host != "" && host != "127.0.0.1" && !ip.IsUnspecified() {
		try += " -h " + host
	}
	if port != "6379" {
		try += " -p " + port
	}
	return strings.Join(addresses, ", ") + "; try: " + try
}

func describeData(st *cache.Status) string {
	limit := "no memory limit"
	if st.Memory.Limit > 0 {
		limit = "at most " + console.Bytes(st.Memory.Limit) + " of memory, " + console.Bytes(st.Memory.DataLimit) + " of it for keys"
	}
	if st.Persistence == nil {
		return "not kept on disk; " + limit
	}
	return "kept in " + st.Persistence.Dir + "; " + limit
}

func describeCluster(st *cache.Status) string {
	files := ""
	if len(st.Files) > 0 {
		files = " (" + strings.Join(st.Files, ", ") + ")"
	}
	if len(st.Endpoints) == 0 || st.Endpoints[0].Standalone {
		return "none: this host is standalone" + files
	}
	e := &st.Endpoints[0]
	access := "without a secret"
	if isSecured(e) {
		access = "encrypted"
	}
	_, port, _ := net.SplitHostPort(e.Listen)
	return fmt.Sprintf("%s, %s, on port %s%s; lateral status shows the hosts", strconv.Quote(e.Cluster), access, cmp.Or(port, "none"), files)
}

func isSecured(e *cache.EndpointStatus) bool {
	return len(e.Security.Secrets) > 0 || e.Security.CertFile != ""
}

func (v *service) howToAddHost(st *cache.Status) string {
	switch {
	case v.options.Join != "":
		return "start it with the same invitation"
	case len(st.Endpoints) > 1:
		return "start it with the same files"
	case len(v.options.Config) > 0:
		return "lateral invite --config " + v.options.Config[0]
	case os.Getpid() == 1: // PID 1 means a container, which would lose the files that invite writes
		return "lateral invite --print --address NAME, and start all hosts with the result as LATERAL_JOIN"
	}
	return "lateral invite"
}
