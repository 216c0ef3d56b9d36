// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package drivers

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"lateral/internal/testutil/lab"
)

// need checks for the programs of a language. It also lists the language's directory, so that
// go test does not reuse a result after a source has changed.
func need(t *testing.T, language string, programs ...string) {
	t.Helper()
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			lab.Missing(t, "needs "+name)
		}
	}
	if _, err := os.ReadDir(language); err != nil {
		t.Fatal(err)
	}
}

// installed returns the directory with a language's packages. It calls install unless the
// directory was filled from the same manifest.
func installed(t *testing.T, language, manifest string, install func(dir string)) string {
	t.Helper()
	root := lab.Tool(t, "drivers")
	dir := filepath.Join(root, language+"-most-used")
	if lab.Exhaustive() {
		dir = filepath.Join(root, language+"-all")
	}
	stamp := filepath.Join(dir, "installed")
	if old, err := os.ReadFile(stamp); err == nil && string(old) == manifest {
		return dir
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	install(dir)
	write(t, stamp, manifest)
	return dir
}

func preparePython(t *testing.T) []string {
	need(t, "python", "python3")
	manifest := read(t, "python/requirements.txt")
	if lab.Exhaustive() {
		manifest += read(t, "python/requirements-all.txt")
	}
	dir := installed(t, "python", manifest, func(dir string) {
		file := filepath.Join(dir, "requirements.txt")
		write(t, file, manifest)
		run(t, "python3", "-m", "pip", "install", "--quiet", "--no-compile", "--target", dir, "-r", file)
	})
	return []string{"env", "PYTHONPATH=" + dir, "PYTHONPYCACHEPREFIX=" + filepath.Join(dir, "bytecode"), "python3", "-S", "python/main.py"}
}

func prepareNode(t *testing.T) []string {
	need(t, "node", "node", "npm")
	manifest, rest := read(t, "node/package.json"), "--omit=dev"
	if lab.Exhaustive() {
		rest = "--include=dev"
	}
	dir := installed(t, "node", manifest, func(dir string) {
		write(t, filepath.Join(dir, "package.json"), manifest)
		// Peer dependencies are whole frameworks (Next.js, NestJS) that the scenarios do not load.
		run(t, "npm", "install", "--prefix", dir, rest, "--legacy-peer-deps", "--ignore-scripts", "--no-audit", "--no-fund")
	})
	modules := filepath.Join(dir, "node_modules")
	if lab.Exhaustive() {
		run(t, filepath.Join(modules, ".bin/tsc"), "--noEmit", "--allowJs", "--checkJs", "--strict", "--skipLibCheck", "--module", "nodenext",
			"--typeRoots", filepath.Join(modules, "@types"), "--types", "node", "node/main.js")
	}
	return []string{"env", "NODE_PATH=" + modules, "node", "node/main.js"}
}

func preparePHP(t *testing.T) []string {
	need(t, "php", "php")
	return []string{"env", "LATERAL_CHECKOUTS=" + lab.Checkouts(t), "php", "php/main.php"}
}

func prepareRuby(t *testing.T) []string {
	need(t, "ruby", "/usr/bin/ruby") // only Debian's interpreter finds Debian's libraries
	return []string{"/usr/bin/ruby", "ruby/main.rb"}
}

func prepareJava(t *testing.T) []string {
	need(t, "java", "java", "javac", "mvn")
	jars := installed(t, "java", read(t, "java/pom.xml"), func(dir string) {
		run(t, "mvn", "-q", "-B", "-f", "java/pom.xml", "dependency:copy-dependencies", "-DoutputDirectory="+dir)
	}) + "/*"
	classes := t.TempDir()
	run(t, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", jars, "-sourcepath", "java", "-d", classes, "java/Main.java")
	return []string{"java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes + ":" + jars, "Main"}
}

func prepareGo(t *testing.T) []string {
	need(t, "go")
	binary := filepath.Join(t.TempDir(), "drivers")
	run(t, "go", "build", "-C", "go", "-o", binary, ".")
	return []string{binary}
}
