// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"debug/buildinfo"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The licence file covers every module in the program's build info.
func TestLicences(t *testing.T) {
	t.Parallel()
	dist, _ := versions(t)
	program := filepath.Join(dist, "lateral-linux-amd64")
	text, err := os.ReadFile(program + ".licenses")
	if err != nil {
		t.Fatal(err)
	}
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	names := []string{"Go " + strings.TrimPrefix(info.GoVersion, "go"), "Lateral"}
	for _, m := range info.Deps {
		names = append(names, m.Path+" "+m.Version)
	}
	if len(names) < 20 {
		t.Errorf("only %d modules", len(names))
	}
	for _, name := range names {
		if !strings.Contains(string(text), "\n"+name+"\n") {
			t.Errorf("no licence of %s", name)
		}
	}
}

// The Debian copyright file refers to the system's Apache License and keeps its copyright holders.
// Other licences are included in full.
func TestDebianCopyright(t *testing.T) {
	l := licences{of: map[string][]string{}}
	own, err := os.ReadFile("../LICENSE")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"one": strings.ReplaceAll(string(own), "Copyright [yyyy] [name of copyright owner]", "Copyright 2020 Anna"),
		"two": "Copyright 2021 Bert\n\nRedistribution is permitted.\n",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "LICENSE"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if n, err := l.add(name, dir); n != 1 || err != nil {
			t.Fatalf("add = %d, %v, want 1 licence", n, err)
		}
	}
	got := l.debian()
	for _, want := range []string{"\none\n\nCopyright 2020 Anna\nApache License, Version 2.0: /usr/share/common-licenses/Apache-2.0\n", "\ntwo\n\nCopyright 2021 Bert\n\nRedistribution is permitted.\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("lacks %q:\n%s", want, got)
		}
	}
	if strings.Contains(got, "END OF TERMS") || !strings.Contains(l.String(), "END OF TERMS") {
		t.Error("want the full Apache License in the general licence file, but not in Debian's copyright file")
	}
}
