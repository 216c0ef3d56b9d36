// SPDX-License-Identifier: Apache-2.0

// Package jdk builds and runs the Java programs of tests with little CPU time.
package jdk

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// flags suit a JVM that ends before an optimizing compiler would pay off.
var flags = []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx256m"}

// Java returns the command that starts a JVM.
func Java(args ...string) *exec.Cmd { return exec.Command("java", slices.Concat(flags, args)...) }

// Compile runs javac, which writes the classes to dir.
func Compile(dir string, args ...string) error {
	// Without inline, each run generates classes for the concatenation of strings.
	options := []string{"-nowarn", "-proc:none", "-XDstringConcat=inline", "-d", dir}
	for _, f := range flags {
		options = append(options, "-J"+f)
	}
	return run("javac", append(options, args...)...)
}

// Jars returns a directory with the dependencies of a Maven profile. It is kept in the
// user's cache, so Maven runs once for each content of the pom.
func Jars(pom, profile string) (string, error) {
	text, err := os.ReadFile(pom)
	if err != nil {
		return "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "lateral-jars")
	dir := filepath.Join(cache, fmt.Sprintf("%s-%.8x", profile, sha256.Sum256(text)))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", err
	}
	partial, err := os.MkdirTemp(cache, "partial")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	if err := run("mvn", "-q", "-B", "-f", pom, "-P", profile, "dependency:copy-dependencies", "-DoutputDirectory="+partial); err != nil {
		return "", err
	}
	if err := os.Rename(partial, dir); err != nil && !os.IsExist(err) { // another process may have been faster
		return "", err
	}
	return dir, nil
}

func run(name string, args ...string) error {
	cmd := exec.Command(name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
