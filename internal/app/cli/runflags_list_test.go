// SPDX-License-Identifier: Apache-2.0

//go:build ci && unix

package cli

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/setting"
)

// nextStartWith returns the service that lateral run would start with the given flags. Package
// preflight changes the process's environment, so the calling test must not be parallel.
func nextStartWith(t *testing.T, flags ...string) []preflight.Service {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("XDG_CONFIG_HOME", dir)
	t.Setenv("CONFIGURATION_DIRECTORY", dir)
	t.Setenv("STATE_DIRECTORY", dir)
	parse := func(args []string, env map[string]string) (*service.Options, error) {
		return RunOptions(append(args, flags...), env)
	}
	return preflight.Finder{Parse: parse, Locator: inspect.Locator{RuntimeDir: filepath.Join(dir, "run")}}.Default()
}

// settingNames returns the flag names of lateral run, with database 1 for per-database flags.
func settingNames() (names []string) {
	for _, f := range commandNamed(newParser(&commands{}), "run").Flags {
		names = append(names, strings.Replace(f.Name, "-dbN", "-db1", 1))
	}
	return names
}

func TestConfigShowKnowsEachSettingOfTheHelp(t *testing.T) {
	effective, err := new(settingsSource).loadNextStart(nextStartWith(t))
	if err != nil {
		t.Fatal(err)
	}
	all := effective.list()
	for _, name := range settingNames() {
		shownIfGiven := usualSpelling(name) != "" && effective.named[name].Where == defaultSource
		isKnown := len(matchSettings(all, name))+len(databaseDefault(all, name)) == 1
		if !isKnown && !shownIfGiven && !slices.Contains(carrierFlags, name) {
			t.Errorf("config show and config get lack %s", name)
		}
	}
}

func TestConfigCheckRejectsABadValueOfEachSetting(t *testing.T) {
	// This value is invalid for nearly every setting, and not even root can create it as a path.
	const bad = "/dev/null/no such"
	// unchecked lists the settings for which config check accepts the bad value, each with the reason.
	unchecked := map[string]string{
		"host":                 "any name is valid",
		"requirepass":          "any text is a valid password",
		"runtime-dir":          "lateral doctor checks the directory",
		"sentinel-master-name": "the value is two valid names",
	}
	// These settings take effect only together with others.
	tls := []string{"--tls-port=1", "--tls-auth-clients=no"}
	needs := map[string][]string{
		"unixsocketgroup": {"--unixsocket=r.sock"}, "tls-cert-file": tls, "tls-key-file": tls, "tls-ca-cert-file": tls, "tls-ca-cert-dir": tls,
	}
	names := settingNames()
	for _, name := range names {
		findings := lintServices(nextStartWith(t, append([]string{"--" + name + "=" + bad}, needs[name]...)...)).Findings
		rejected := slices.ContainsFunc(findings, func(f ccf.Finding) bool { return f.Severity != ccf.Note })
		if rejected == (unchecked[name] != "") {
			t.Errorf("%s=%s: rejected is %v, and the listed exception is %q: %v", setting.Variable(name), bad, rejected, unchecked[name], findings)
		}
	}
	for name := range unchecked {
		if !slices.Contains(names, name) {
			t.Errorf("there is no setting %s", name)
		}
	}
}
