// SPDX-License-Identifier: Apache-2.0

// Package ccffiles locates the configuration files (*.ccf) of services, either in the default
// directories or from the files and directories given on a command line.
package ccffiles

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
)

// mainFile is the file that defines jcs.default. A service reads it first.
const mainFile = "cache.ccf"

// Expand returns paths with each directory replaced by its *.ccf files.
func Expand(paths []string) ([]string, error) {
	var out []string
	for _, p := range paths {
		st, err := os.Stat(p)
		if err != nil {
			return nil, &console.Problem{Saw: err.Error(), Do: "check the path; a directory stands for all *.ccf in it", Err: err}
		}
		if !st.IsDir() {
			out = append(out, p)
			continue
		}
		files := In(p)
		if len(files) == 0 {
			return nil, &console.Problem{Saw: "directory " + p + " has no *.ccf file", Do: "specify the file, or the directory that contains it"}
		}
		out = append(out, files...)
	}
	return out, nil
}

// In returns the *.ccf files of a directory, cache.ccf first.
func In(dir string) []string {
	entries, _ := os.ReadDir(dir) // an unreadable directory counts as empty
	var files []string
	for _, e := range entries {
		if !e.IsDir() && strings.HasSuffix(e.Name(), ".ccf") && !strings.HasPrefix(e.Name(), ".") {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	slices.SortFunc(files, compareFiles)
	return files
}

// compareFiles sorts cache.ccf first, and the other files by name.
func compareFiles(a, b string) int {
	switch x, y := filepath.Base(a) == mainFile, filepath.Base(b) == mainFile; {
	case x && !y:
		return -1
	case y && !x:
		return 1
	}
	return strings.Compare(a, b)
}

// A Set holds the configuration files of one service.
type Set struct {
	Service string
	Files   []string
}

// Sets groups the files in paths by service. A directory with ccf files is one service, and so is
// each of its subdirectories with ccf files. A single file belongs to the service of its directory.
// Services are named after their directories.
func Sets(paths []string) ([]Set, error) {
	var out []Set
	add := func(name string, files ...string) {
		i := slices.IndexFunc(out, func(s Set) bool { return s.Service == name })
		if i < 0 {
			out = append(out, Set{Service: name})
			i = len(out) - 1
		}
		for _, f := range files {
			if !slices.Contains(out[i].Files, f) {
				out[i].Files = append(out[i].Files, f)
			}
		}
	}
	for _, p := range paths {
		st, err := os.Stat(p)
		if err != nil {
			return nil, &console.Problem{Saw: err.Error(), Do: "check the path; a directory is a service, its *.ccf are its files", Err: err}
		}
		if !st.IsDir() {
			add(dirName(filepath.Dir(p)), p)
			continue
		}
		files := In(p)
		if len(files) > 0 {
			add(dirName(p), files...)
		}
		subs, _ := os.ReadDir(p)
		for _, d := range subs {
			if sub := In(filepath.Join(p, d.Name())); d.IsDir() && len(sub) > 0 {
				add(d.Name(), sub...)
				// This assignment only records that something was found, for the check below.
				files = sub
			}
		}
		if len(files) == 0 {
			return nil, &console.Problem{Saw: "neither " + p + " nor a directory in it has a *.ccf file", Do: "specify the files, or a directory such as /opt/open-xchange/etc"}
		}
	}
	// Within a directory, cache.ccf comes first. Files from different directories keep the given
	// order.
	for _, s := range out {
		slices.SortStableFunc(s.Files, func(a, b string) int {
			if filepath.Dir(a) != filepath.Dir(b) {
				return 0
			}
			return compareFiles(a, b)
		})
	}
	return out, nil
}

func dirName(dir string) string {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return dir
	}
	return filepath.Base(abs)
}

// ParseServiceArgs parses --service arguments of the form NAME=FILE,FILE.
func ParseServiceArgs(args []string) ([]Set, error) {
	var out []Set
	for _, a := range args {
		name, list, ok := strings.Cut(a, "=")
		if !ok || name == "" || list == "" {
			return nil, &console.Problem{Saw: fmt.Sprintf("--service %s", a), Do: "write --service NAME=FILE,FILE or --service NAME=DIR"}
		}
		files, err := Expand(strings.Split(list, ","))
		if err != nil {
			return nil, err
		}
		out = append(out, Set{name, files})
	}
	return out, nil
}

// Properties declares the -D flag, which takes the place of Java's system properties.
type Properties struct {
	Define map[string]string `short:"D" mapsep:"none" placeholder:"NAME=VALUE" help:"Define a variable of the ccf, or override a jcs.* key, as java -D does. May be repeated."`
}

// Load reads the files of one service, and applies the -D overrides and the machine's security settings.
func (p Properties) Load(files ...string) (*ccf.Config, error) {
	c, err := ccf.Options{Overrides: p.Define}.Load(files...)
	c, machineErr := ccf.OnMachine(c)
	return c, cmp.Or(machineErr, err)
}

// Position returns the file position where an attribute of an auxiliary is set. If the attribute is
// not set, it returns where the auxiliary is declared.
func Position(a ccf.Auxiliary, key string) ccf.Pos {
	if p, ok := a.Lateral.Where[key]; ok {
		return p
	}
	return a.Where
}

// Endpoints returns the lateral auxiliaries of a configuration, each of which configures a port for
// peers.
func Endpoints(c *ccf.Config) []ccf.Auxiliary {
	return slices.DeleteFunc(slices.Clone(c.Auxiliaries), func(a ccf.Auxiliary) bool { return a.Lateral == nil })
}

// LinkingEndpoints returns the endpoints that connect to peers, that is, all that are not standalone.
func LinkingEndpoints(c *ccf.Config) []ccf.Auxiliary {
	return slices.DeleteFunc(Endpoints(c), func(a ccf.Auxiliary) bool { return a.Lateral.Standalone })
}
