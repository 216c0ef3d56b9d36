// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux && (amd64 || arm64)

package preflight

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
)

const files = `jcs.default=LTCP
jcs.region.Cache=DC
jcs.default.cacheattributes.Mode=ordered
jcs.region.Cache.cacheattributes.Mode=local
jcs.auxiliary.LTCP.attributes.ClusterSecretFile=keys/secret
jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory
jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes
jcs.auxiliary.DC.attributes.DiskPath=${DISK}
`

// When run as root, the preflight check reports files that the service's user cannot read or write.
func TestPermissions(t *testing.T) {
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root")
	}
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	must(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755), os.Mkdir(in("keys"), 0o700), os.Mkdir(in("data"), 0o755),
		os.WriteFile(in("cache.ccf"), []byte(files), 0o644), errorOf(secret.Create(in("keys/secret"), time.Now())))
	nobody := &Account{Name: "nobody", UID: 65534, GID: 65534}
	finder := Finder{Parse: func([]string, map[string]string) (*service.Options, error) {
		return &service.Options{LogLevel: "info", StateDir: in("data/state"), Config: []string{dir}}, nil
	}}
	expect := func(want ...string) {
		t.Helper()
		v := finder.resolve(launchSpec{origin: "flags", account: nobody, env: map[string]string{"DISK": in("data/disk")}})
		found := v.Findings()
		if len(found) != len(want) {
			t.Fatalf("found %v and %v, want %q", found, ccf.CheckHost(v.Service), want)
		}
		for i, f := range found {
			if !strings.Contains(f.Saw, want[i]) {
				t.Errorf("found %q, want %q", f.Saw, want[i])
			}
		}
	}
	readOnly := "user nobody cannot write to " + in("data")
	expect("user nobody may not enter "+in("keys"), readOnly, readOnly)
	must(os.Chmod(in("keys"), 0o755), os.Chown(in("data"), nobody.UID, nobody.GID))
	expect("run: chown 65534 " + in("keys/secret"))
	must(os.Chown(in("keys/secret"), nobody.UID, nobody.GID))
	expect()
	if os.Geteuid() != 0 || os.Getenv("DISK") != "" {
		t.Error("the process has kept the user or the variables of the service")
	}
}

// The packaged systemd units match this package's assumptions about them.
func TestUnitsAgree(t *testing.T) {
	t.Setenv("CONFIGURATION_DIRECTORY", "")
	for file, u := range map[string]systemdUnit{"lateral.service": defaultUnit(), "lateral@.service": instanceUnit("%i")} {
		text, err := os.ReadFile("../../../../packaging/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range []string{
			"ExecStart=/usr/bin/lateral run " + strings.Join(u.args(), " ") + " $LATERAL_FLAGS", "EnvironmentFile=-" + u.flagsPath(),
			"User=" + packageUser, "StateDirectory=" + strings.TrimPrefix(u.stateDir(), "/var/lib/"),
			"CacheDirectory=" + filepath.Base(cacheDir), "ReadWritePaths=-" + clientsDir, "ProtectSystem=strict", "ProtectHome=yes", "PrivateTmp=yes",
		} {
			if !strings.Contains(string(text), "\n"+line+"\n") {
				t.Errorf("%s lacks %s", file, line)
			}
		}
	}
}
