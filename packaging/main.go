// SPDX-License-Identifier: Apache-2.0

// Command packaging builds the release artifacts: a static lateral binary, and .deb and .rpm
// packages that contain it.
//
//	go run ./packaging                     # dist/, for amd64 and arm64
//	go run ./packaging -version 1.2.3 -out /tmp/dist -arch amd64
//
// Builds are reproducible: the same commit, version and Go release produce the same bytes on any
// machine, because paths are trimmed and all timestamps are set to the commit time. nfpm is run
// with "go run" at a pinned version, so that this module does not depend on it.
package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// versionForm matches the versions that both .deb and .rpm accept, and that can be passed in a
// linker flag without quoting.
var versionForm = regexp.MustCompile(`^[0-9][0-9A-Za-z.+~-]*$`)

func main() {
	var j job
	var arches, formats string
	flag.StringVar(&j.version, "version", "", "version; default that of the latest tag, else 0.1.0~dev with the commit's date")
	flag.StringVar(&j.out, "out", "dist", "directory for the results")
	flag.StringVar(&arches, "arch", "amd64,arm64", "architectures, as Go names them")
	flag.StringVar(&formats, "format", "deb,rpm", "packages; none is the program alone")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := j.readCommit(ctx); err != nil {
		fail(err)
	}
	if !versionForm.MatchString(j.version) {
		fail(fmt.Errorf("version %q: packages of Debian would refuse it; it begins with a digit and has letters, digits and .+~- (Debian Policy 5.6.12)", j.version))
	}
	for _, arch := range strings.Split(arches, ",") {
		if err := j.build(ctx, arch, strings.Split(formats, ",")); err != nil {
			fail(err)
		}
	}
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, "packaging:", err)
	os.Exit(1)
}

// A job holds the build parameters that all architectures share.
type job struct {
	version, commit string
	commitTime      time.Time // the timestamp of every packaged file
	out             string
}

// readCommit gets the commit hash and time from git, and derives the version unless -version was
// given. In a source archive without git, the commit and time stay unknown and -version is
// required.
func (j *job) readCommit(ctx context.Context) error {
	j.commitTime = time.Unix(0, 0)
	line, err := output(ctx, "git", "log", "-1", "--format=%h %ct")
	if err != nil {
		if j.version == "" {
			return fmt.Errorf("git does not say which commit this is: %w; name a -version", err)
		}
		return nil
	}
	hash, seconds, _ := strings.Cut(line, " ")
	n, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return fmt.Errorf("git log: %q is no time of a commit", seconds)
	}
	j.commit, j.commitTime = hash, time.Unix(n, 0)
	if changed, err := output(ctx, "git", "status", "--porcelain", "--untracked-files=no"); err == nil && changed != "" {
		j.commit += "+changes"
	}
	if j.version == "" {
		if tag, err := output(ctx, "git", "describe", "--tags", "--exact-match"); err == nil {
			j.version = strings.TrimPrefix(tag, "v")
		} else {
			j.version = "0.1.0~dev" + j.commitTime.UTC().Format("20060102150405")
		}
	}
	return nil
}

// build builds the binary and the packages for one architecture.
func (j *job) build(ctx context.Context, arch string, formats []string) error {
	stage, err := os.MkdirTemp("", "lateral-packaging-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(stage)
	program := filepath.Join(stage, "lateral")
	if err := j.compile(ctx, program, "linux", arch); err != nil {
		return err
	}
	if err := os.MkdirAll(j.out, 0o755); err != nil {
		return err
	}
	plain := filepath.Join(j.out, "lateral-linux-"+arch)
	if err := copyFile(program, plain, 0o755, j.commitTime); err != nil {
		return err
	}
	fmt.Println(plain)
	// Stage the rest of the packages' contents, then build a package in each format from the same
	// directory.
	if err := j.stageFiles(stage); err != nil {
		return err
	}
	if err := j.writeLicences(ctx, stage, arch); err != nil {
		return err
	}
	if err := j.writeManAndCompletions(ctx, stage); err != nil {
		return err
	}
	for _, format := range formats {
		if format == "none" {
			continue
		}
		if err := j.pack(ctx, stage, arch, format); err != nil {
			return fmt.Errorf("%s for %s: %w", format, arch, err)
		}
	}
	return nil
}

// compile builds the lateral binary for a platform, and writes it to the path program.
func (j *job) compile(ctx context.Context, program, system, arch string) error {
	// The build does not use -pgo, which costs minutes of CPU time and gains little. See
	// benchmarks/README.md for the measurements.
	c := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags",
		"-s -w -buildid= -X lateral.Version="+j.version+" -X lateral.Commit="+j.commit, "-o", program, "lateral/cmd/lateral")
	toolchain, err := pinned("toolchain")
	if err != nil {
		return err
	}
	c.Env = buildEnv(toolchain, system, arch)
	if err := runWithOutput(c); err != nil {
		return fmt.Errorf("go build for %s/%s: %w", system, arch, err)
	}
	return nil
}

// buildEnv returns the environment for the go commands that build the packaged binary or list its
// dependencies.
func buildEnv(toolchain, system, arch string) []string {
	return append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch, "GOFLAGS=", "GOAMD64=v1", "GOTOOLCHAIN="+toolchain)
}

// writeManAndCompletions runs lateral to generate its manual page and shell completions. If the
// packaged binary cannot run on this machine, for example because it targets another architecture,
// a native binary is built for the purpose.
func (j *job) writeManAndCompletions(ctx context.Context, stage string) error {
	program := filepath.Join(stage, "lateral")
	if out, err := output(ctx, program, "version"); err != nil || out == "" {
		program = filepath.Join(stage, "lateral-here")
		if err := j.compile(ctx, program, runtime.GOOS, runtime.GOARCH); err != nil {
			return err
		}
	}
	for file, args := range map[string][]string{
		"lateral.1": {"man"}, "lateral.bash": {"completion", "bash"}, "_lateral": {"completion", "zsh"}, "lateral.fish": {"completion", "fish"},
	} {
		c := exec.CommandContext(ctx, program, args...)
		c.Env = append(os.Environ(), fmt.Sprintf("SOURCE_DATE_EPOCH=%d", j.commitTime.Unix()))
		text, err := c.Output()
		if err != nil {
			return fmt.Errorf("lateral %s: %w", strings.Join(args, " "), err)
		}
		if file == "lateral.1" {
			file += ".gz" // Debian Policy 12.1
			text = gzipped(text)
		}
		if err := writeFile(filepath.Join(stage, file), text, 0o644, j.commitTime); err != nil {
			return err
		}
	}
	return nil
}

// gzipped compresses text. The gzip header contains no file name or timestamp, so the result is
// reproducible.
func gzipped(text []byte) []byte {
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
	z.Write(text)                                         // a Buffer does not fail
	z.Close()
	return b.Bytes()
}

// pack runs nfpm to build one package.
func (j *job) pack(ctx context.Context, stage, arch, format string) error {
	text, err := os.ReadFile(filepath.Join(root(), "packaging", "nfpm.yaml"))
	if err != nil {
		return err
	}
	values := map[string]string{"LATERAL_STAGE": stage, "LATERAL_ARCH": arch, "LATERAL_VERSION": j.version}
	// Expand the variables here, because nfpm expands them only in some fields.
	config := filepath.Join(stage, "nfpm.yaml")
	filled := os.Expand(string(text), func(name string) string { return values[name] })
	if err := os.WriteFile(config, []byte(filled), 0o644); err != nil {
		return err
	}
	nfpm, err := pinned("nfpm")
	if err != nil {
		return err
	}
	run := exec.CommandContext(ctx, "go", "run", nfpm, "package", "--config", config, "--packager", format, "--target", j.out)
	run.Env = append(os.Environ(), fmt.Sprintf("SOURCE_DATE_EPOCH=%d", j.commitTime.Unix()))
	return runWithOutput(run)
}

// copyFile copies a file, and sets the copy's mode and modification time.
func copyFile(from, to string, mode os.FileMode, when time.Time) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return writeFile(to, text, mode, when)
}

// writeFile writes a file with the given mode and modification time, and creates its parent
// directories.
func writeFile(to string, text []byte, mode os.FileMode, when time.Time) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(to, text, mode); err != nil {
		return err
	}
	if err := os.Chmod(to, mode); err != nil { // override the umask
		return err
	}
	return os.Chtimes(to, when, when)
}

// root returns the module's root directory. The working directory must be the root or the packaging
// directory.
func root() string {
	if _, err := os.Stat("go.mod"); err == nil {
		return "."
	}
	return ".."
}

func output(ctx context.Context, name string, args ...string) (string, error) {
	b, err := exec.CommandContext(ctx, name, args...).Output()
	return strings.TrimSpace(string(b)), err
}

// runWithOutput runs a command, and passes its stdout and stderr through to the user.
func runWithOutput(c *exec.Cmd) error {
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	return c.Run()
}
