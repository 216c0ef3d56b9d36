// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"lateral/ccf"
	"lateral/internal/app/redisconf"
	"lateral/internal/app/service"
	"lateral/internal/redis/setting"
)

// RunOptions returns the options that lateral run gets from arguments and an environment. It reads no file.
func RunOptions(args []string, env map[string]string) (*service.Options, error) {
	var cli commands
	parser := newParser(&cli)
	var asksForHelp bool
	parser.Stdout, parser.Exit = io.Discard, func(int) { asksForHelp = true }
	line, err := parseLine(parser, append([]string{"run"}, args...), env)
	if asksForHelp {
		return nil, errors.New("with --help no service is started")
	}
	if err != nil {
		return nil, usageProblem(line, err)
	}
	if cli.Run.ImageDefaults {
		cli.Run.useMountedFiles()
	}
	o := cli.Run.Options
	o.RuntimeDir, o.OwnRuntimeDir = cli.Run.Locator.Dir(), cli.Run.Locator.RuntimeDir != ""
	return &o, nil
}

// parseLine is parse with the spellings of other programs, and with variables for the flags that are not given.
func parseLine(parser *kong.Kong, args []string, env map[string]string) (*kong.Context, error) {
	args = normalize(args)
	var directives []string
	if len(args) > 0 && args[0] == "run" {
		args, directives = redisFlags(commandNamed(parser, "run"), args)
	}
	line, err := parse(parser, args)
	if err != nil {
		return line, err
	}
	origins := map[string]string{}
	for _, name := range directives {
		origins[name] = "--" + name
	}
	for _, p := range line.Path {
		if p.Flag != nil {
			origins[p.Flag.Name] = "--" + p.Flag.Name
		}
	}
	run, isRun := line.Selected().Target.Addr().Interface().(*runCmd)
	if isRun && run.File != "" {
		origins["config"] = "--config"
	}
	if err := applyVariables(line.Flags(), origins, env); err != nil {
		return line, err
	}
	if isRun {
		run.RedisLine = append(directiveVariables(line.Selected(), origins, env), run.RedisLine...)
		run.Origins, run.UnusedVariables = origins, unusedVariables(line.Selected(), origins, env)
	}
	return line, checkEnums(line.Selected())
}

func commandNamed(parser *kong.Kong, name string) *kong.Node {
	all := parser.Model.Children
	return all[slices.IndexFunc(all, func(n *kong.Node) bool { return n.Name == name })]
}

func flagNamed(command *kong.Node, name string) *kong.Flag {
	if i := slices.IndexFunc(command.Flags, func(f *kong.Flag) bool { return f.Name == name }); i >= 0 {
		return command.Flags[i]
	}
	return nil
}

// redisFlags rewrites the flags of redis-server, which take the words up to the next flag. It returns the names of
// those that have become a --redis-line.
func redisFlags(run *kong.Node, args []string) (out, directives []string) {
	for len(args) > 0 && args[0] != "--" {
		word := splitFlag(args[0])
		args = args[1:]
		name, value, assigned := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		name = strings.ToLower(name)
		if !strings.HasPrefix(word, "--") || !redisconf.Known(name) {
			out = append(out, word)
			continue
		}
		var values []string
		if assigned {
			values = []string{value}
		} else {
			n := countValues(name, args)
			values, args = args[:n], args[n:]
		}
		switch {
		case isRedisLineFlag(run, name):
			line := name
			for _, v := range values {
				line += " " + redisconf.Quote(v)
			}
			out, directives = append(out, "--redis-line="+line), append(directives, name)
		case len(values) == 0:
			out = append(out, "--"+name)
		default: // joined, a value may begin with a dash, and no error quotes it
			out = append(out, "--"+name+"="+strings.Join(values, " "))
		}
	}
	return append(out, args...), directives
}

// splitFlag rewrites an argument that has both a flag of redis-server and its values, with blanks between them.
func splitFlag(argument string) string {
	text, isFlag := strings.CutPrefix(argument, "--")
	name, _, joined := strings.Cut(text, " ")
	if !isFlag || !joined || strings.Contains(name, "=") || !redisconf.Known(strings.ToLower(name)) {
		return argument
	}
	if l, err := redisconf.ParseLine(ccf.Pos{}, text); err == nil && len(l.Args) == 1 {
		return "--" + name + "=" + l.Args[0]
	}
	return "--redis-line=" + text
}

// countValues returns how many of the words after a flag of redis-server are its values.
func countValues(name string, words []string) (n int) {
	for n < len(words) && !strings.HasPrefix(words[n], "--") {
		further := redisconf.TakesSeveral(name) && words[n] != "-D" && !looksLikeFile(words[n])
		if n > 0 && !further {
			break
		}
		n++
	}
	return n
}

var fileName = regexp.MustCompile(`^[^>#~&]*(/|\.(conf|ccf)$)|^-[A-Z]`)

// looksLikeFile reports whether a word is the argument of run, or a short flag.
func looksLikeFile(word string) bool {
	_, err := netip.ParseAddr(strings.TrimPrefix(word, "-"))
	return err != nil && fileName.MatchString(word)
}

func variableOf(flag string) string {
	return "LATERAL_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// declareVariables gives a variable to each flag of run, and to --service where it selects a running service. Kong itself
// reads only the variables of tags, and always those of this process.
func declareVariables(parser *kong.Kong) {
	for _, command := range parser.Model.Leaves(true) {
		for _, f := range command.Flags {
			selects := f.Name == "service" && f.PlaceHolder == "NAME" && command.Name != "bench"
			if command.Name != "run" && !selects {
				continue
			}
			f.Envs = []string{variableOf(f.Name)}
			if !strings.Contains(f.Help, "$"+f.Envs[0]) {
				f.Help += " [$" + f.Envs[0] + "]"
			}
		}
	}
}

// declareSettings gives the flags of settings their help, and lists those that redisFlags turns into a --redis-line. It
// follows declareVariables.
func declareSettings(run *kong.Node) {
	line := flagNamed(run, "redis-line")
	ofCluster := &kong.Group{Key: "cluster", Title: "Settings of the cluster, usually changed with lateral config set:"}
	for _, row := range setting.All() {
		f := flagNamed(run, row.Name)
		if f == nil {
			f = &kong.Flag{Value: new(*line.Value), Group: line.Group}
			f.Name, f.Flag = row.Name, f
			run.Flags = append(run.Flags, f)
		}
		if f.Group.Key != line.Group.Key { // it has a syntax of its own
			continue
		}
		if row.Scope == setting.Cluster {
			f.Group = ofCluster
		}
		f.PlaceHolder, f.Help = row.Type.Placeholder, row.Help
		if row.Default != "" {
			f.Help += " Default: " + row.Default + "."
		}
		if hasVariable(row.Name) {
			f.Help += " [$" + variableOf(row.Name) + "]"
		}
	}
}

// isRedisLineFlag reports whether the flag of a directive stands for a --redis-line, and has no field of its own.
func isRedisLineFlag(run *kong.Node, directive string) bool {
	f := flagNamed(run, directive)
	return f == nil || len(f.Envs) == 0
}

// equivalentFlags are flags that set one thing, so that any of them overrides the variables of the others.
var equivalentFlags = [][]string{
	{"requirepass", "resp-password-file"}, {"dir", "state-dir"}, {"loglevel", "log-level"}, {"log-format", "log"},
	{"maxclients", "resp-max-clients"}, {"timeout", "resp-idle"}, {"resp", "port"}, {"resp", "bind"}, {"save", "persist"},
}

// separators split the variable of a flag that may be repeated.
var separators = map[string]string{"config": ",", "resp": ", \n", "http": ", \n", "define": " \n", "redis-line": "\n"}

// linkAddress is what Kubernetes and Docker put into NAME_PORT for a service or a linked container of that name.
var linkAddress = regexp.MustCompile(`^(tcp|udp|sctp)://`)

// variableValue returns the value of a flag's variable; "" if a flag overrides it.
func variableValue(flag string, origins, env map[string]string) string {
	isFlag := func(name string) bool { return strings.HasPrefix(origins[name], "--") }
	overrides := func(group []string) bool { return slices.Contains(group, flag) && slices.ContainsFunc(group, isFlag) }
	value := env[variableOf(flag)]
	injected := strings.HasSuffix(flag, "port") && linkAddress.MatchString(value)
	if isFlag(flag) || slices.ContainsFunc(equivalentFlags, overrides) || injected {
		return ""
	}
	return value
}

func applyVariables(flags []*kong.Flag, origins, env map[string]string) error {
	for _, f := range flags {
		if len(f.Envs) == 0 {
			continue
		}
		text := variableValue(f.Name, origins, env)
		for _, value := range strings.FieldsFunc(text, func(c rune) bool { return strings.ContainsRune(separators[f.Name], c) }) {
			if f.IsCumulative() {
				value = strings.TrimSpace(value)
			}
			err := f.Parse(kong.ScanFromTokens(kong.Token{Type: kong.FlagValueToken, Value: value}), f.Target)
			if err != nil {
				return fmt.Errorf("%s: %w", f.Envs[0], err)
			}
			origins[f.Name] = f.Envs[0]
		}
	}
	return nil
}

// hasVariable is false of directives whose variables programs may have for their own ends.
func hasVariable(directive string) bool {
	return !slices.Contains([]string{"user", "include", "timeout"}, directive)
}

// directiveVariables returns the lines of variables such as LATERAL_APPENDONLY.
func directiveVariables(run *kong.Node, origins, env map[string]string) (lines []string) {
	for _, name := range slices.Concat(redisconf.Names(), databaseDirectives(env)) {
		if !hasVariable(name) || !isRedisLineFlag(run, name) {
			continue
		}
		value := variableValue(name, origins, env)
		if value == "" {
			continue
		}
		if value == `""` { // an empty variable counts as unset
			value = ""
		}
		lines = append(lines, name+" "+redisconf.Quote(value))
		origins[name] = cmp.Or(origins[name], variableOf(name))
	}
	return lines
}
