// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
)

// besideOffset is added to each TcpListenerPort under --beside, which runs the service alongside a
// Java process that uses the same files. The offset is fixed, so that a firewall can allow the
// ports. Also, JCS 1.3 never forgets a peer, and would collect dead addresses if the port changed
// with each restart.
const besideOffset = 100

// prepareBeside checks the options for --beside, and gives the service a default name. A service
// without a name would become a Redis server (see Plan.Server).
func (o *Options) prepareBeside() error {
	if !o.Beside {
		return nil
	}
	if o.File == "" && len(o.Config) == 0 {
		return &console.Problem{Saw: "--beside without the files of the Java process", Do: "specify them: lateral run --beside /opt/open-xchange/etc/groupware"}
	}
	o.Service = cmp.Or(o.Service, "beside")
	return nil
}

// besideKeys returns the overrides that move each endpoint off the port of the Java process.
func besideKeys(files []string) map[string]string {
	c, _ := ccf.Load(files...) // the caller reads the files again, and reports their errors
	if c == nil {
		return nil
	}
	keys := map[string]string{}
	for _, a := range ccffiles.LinkingEndpoints(c) {
		l, prefix := a.Lateral, "jcs.auxiliary."+a.Name+".attributes."
		if l.TcpListenerPort == 0 || !l.Receive {
			continue
		}
		keys[prefix+"TcpListenerPort"] = strconv.Itoa(l.TcpListenerPort + besideOffset)
		// Without discovery, peers are found through TcpServers. The file was written for the local
		// Java process and so does not list that process. Add its address.
		if !l.UdpDiscoveryEnabled {
			own := net.JoinHostPort(cmp.Or(l.TcpListenerHost, "127.0.0.1"), strconv.Itoa(l.TcpListenerPort))
			keys[prefix+"TcpServers"] = strings.Join(append(l.TcpServers, own), ",")
		}
	}
	return keys
}

// takenPortProblem adds advice to an "address in use" error. If a Java process may be running with
// the same files, it suggests --beside.
func (v *service) takenPortProblem(err error) error {
	if v.options.Beside {
		return &console.Problem{Saw: err.Error(), Err: err, Do: "choose another port with -D jcs.auxiliary.NAME.attributes.TcpListenerPort=PORT"}
	}
	// JCS does not support a cluster secret, so files that set one are not shared with a Java
	// process.
	if len(v.plan.Files) == 0 || isAuthenticated(v.config) {
		return err
	}
	paths := slices.Clone(v.options.Config)
	if len(paths) == 0 {
		paths = slices.Clone(v.plan.Files)
	}
	for i, path := range paths {
		paths[i] = textfmt.ShellQuote(path)
	}
	return &console.Problem{Saw: err.Error(), Err: err,
		Do: "if a Java process runs with these files, join its cluster on other ports: lateral run --beside " + strings.Join(paths, " --config ")}
}

// resolve wraps node.Node.Resolve, which finds the stored keys that match a key as a user has
// typed it. A service started with --beside exists to reach Java processes, so it also warns if no
// Java node would receive the change.
func (v *service) resolve(ctx context.Context, c cache.Command) (cache.Resolution, error) {
	res, err := node.OfNode(v.node).Resolve(ctx, c)
	if v.options.Beside && res.Java == 0 && c.Origin != cache.LocalOnly && c.Op != cache.RemoveTag {
		res.Unmatched = "no Java node that shares " + c.Region + " is connected; see lateral mesh"
		res.Uncertain = false
	}
	return res, err
}
