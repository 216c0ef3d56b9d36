// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"lateral/internal/app/service"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/inspect"
)

// The doctor checks multicast only if a node needs it to find peers, and runs the Java checks only if the
// configuration uses JCS classes.
func TestWhatIsChecked(t *testing.T) {
	t.Parallel()
	const key = "\njcs.auxiliary.LTCP.attributes."
	const mode = "jcs.default.cacheattributes.Mode=ordered"
	const classes = "jcs.default=LTCP\njcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory\n" +
		"jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes" + key + "TcpListenerPort=7462"
	named := key + "ClusterName=shop" + key + "ClusterSecret=" + secret.New().Text()
	invites := "\n# \"lateral invite\" prints the line" + named
	invited := named + key + "InvitedBy=10.0.0.1:7462"
	linked := []cache.Status{{Service: "s", Endpoints: []cache.EndpointStatus{{Links: make([]cache.LinkStatus, 1)}}}}
	for name, c := range map[string]struct {
		text          string
		running       []cache.Status
		groups, peers int
		java          bool
	}{
		"init":               {mode, nil, 1, 0, false},
		"by hand":            {mode + named, nil, 1, 0, false},
		"invite":             {mode + invites, nil, 0, 0, false},
		"join":               {mode + invited, nil, 0, 1, false},
		"join, linked":       {mode + invited, linked, 0, 0, false},
		"the classes of JCS": {classes + named, nil, 1, 0, true},
	} {
		file := filepath.Join(t.TempDir(), "cache.ccf")
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		config, err := ccf.Load(file)
		if err != nil {
			t.Fatal(err)
		}
		v := ccf.Service{Name: "s", Config: config}
		var o doctor.Options
		addAuxiliary(&o, v.Name, config.Auxiliaries[0], c.running)
		java := concernsJava(c.running, []ccf.Service{v})
		if len(o.Groups) != c.groups || len(o.Peers) != c.peers || java != c.java {
			t.Errorf("%s: %d groups, %d peers, Java %v; want %d, %d, %v", name, len(o.Groups), len(o.Peers), java, c.groups, c.peers, c.java)
		}
	}
}

// The doctor assumes the default flags only if no service runs. A service that hangs may have other ports.
func TestNoDefaultsForAServiceThatHangs(t *testing.T) {
	t.Chdir(t.TempDir())
	c := Cmd{Parse: func([]string, map[string]string) (*service.Options, error) { return nil, errors.New("not parsed") }}
	c.RuntimeDir = t.TempDir()
	if list, _, err := c.services(nil); err != nil || len(list) != 1 {
		t.Errorf("without a service: %d services to check, error %v, want the default one", len(list), err)
	}
	if list, _, err := c.services([]inspect.Answer{{Err: context.DeadlineExceeded}}); err != nil || len(list) != 0 {
		t.Errorf("with a service that hangs: %d services to check, error %v, want none", len(list), err)
	}
}
