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

	"lateral/internal/app/redisconf"
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/setting"
)

// RunOptions returns the options that lateral run would derive from the given arguments and
// environment. It does not read any configuration file.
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

// parseLine parses a command line. It also accepts the spellings of other programs, including
// redis-server flags, and takes the flags that are not given from the LATERAL_* variables in env.
func parseLine(parser *kong.Kong, args []string, env map[string]string) (*kong.Context, error) {
	args = normalize(args)
	hasLineFlag := slices.ContainsFunc(args, func(arg string) bool {
		flag, _, _ := strings.Cut(arg, "=")
		return flag == "--redis-line"
	})
	var directives []string
	if len(args) > 0 && args[0] == "run" {
		args, directives = redisFlags(commandNamed(parser, "run"), args)
	}
	line, err := parse(parser, args)
	if err != nil {
		return line, err
	}
	// origins records the flag or variable that set each option. Flags are entered first, because
	// they override variables.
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
	// A flag such as --save has been rewritten to --redis-line. It overrides only its own directive,
	// so the other lines of LATERAL_REDIS_LINE must still apply.
	var flagLines []string
	if isRun && !hasLineFlag {
		flagLines, run.RedisLine = run.RedisLine, nil
		delete(origins, "redis-line")
	}
	if err := applyVariables(line.Flags(), origins, env); err != nil {
		return line, err
	}
	if isRun {
		// The last line of a directive wins, so the lines from variables go before the lines from
		// flags.
		run.RedisLine = slices.Concat(directiveVariables(line.Selected(), origins, env), run.RedisLine, flagLines)
		run.Origins, run.UnusedVariables = origins, unusedVariables(line.Selected(), origins, env)
		run.OwnFlags = ownFlags(line.Selected(), origins)
	}
	// Check the enums again, because variables may have set further values.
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

// redisFlags rewrites redis-server flags, whose values extend to the next flag, into a form that
// kong can parse. For example, --save 60 1 becomes --redis-line=save "60" "1". directives lists the
// flags that were turned into a --redis-line.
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
		// Attach the value with "=", so that it may begin with a dash, and kong does not quote it
		// in an error as an unexpected argument.
		default:
			out = append(out, "--"+name+"="+strings.Join(values, " "))
		}
	}
	return append(out, args...), directives
}

// splitFlag rewrites a single argument that holds both a redis-server flag and its values, such as
// "--port 6380". Other arguments are returned unchanged.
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

// countValues returns how many of the words after a redis-server flag are the flag's values.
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

// looksLikeFile reports whether a word looks like the file argument of lateral run or a short flag,
// and so ends a list of values.
func looksLikeFile(word string) bool {
	_, err := netip.ParseAddr(strings.TrimPrefix(word, "-"))
	return err != nil && fileName.MatchString(word)
}

// declareVariables assigns an environment variable to each flag of lateral run, and to --service in
// commands where it selects a running service. applyVariables reads the values, because kong reads
// only variables declared in struct tags, and only from this process's environment.
func declareVariables(parser *kong.Kong) {
	for _, command := range parser.Model.Leaves(true) {
		for _, f := range command.Flags {
			selects := f.Name == "service" && f.PlaceHolder == "NAME" && command.Name != "bench"
			if command.Name != "run" && !selects {
				continue
			}
			f.Envs = []string{setting.Variable(f.Name)}
			if !strings.Contains(f.Help, "$"+f.Envs[0]) {
				f.Help += " [$" + f.Envs[0] + "]"
			}
		}
	}
}

// declareSettings adds the settings of package setting to the help of lateral run. It must be
// called after declareVariables.
func declareSettings(run *kong.Node) {
	line := flagNamed(run, "redis-line")
	ofCluster := &kong.Group{Key: "cluster", Title: "Cluster-wide settings, usually changed with lateral config set:"}
	for _, row := range setting.All() {
		f := flagNamed(run, row.Name)
		// A setting without a struct field gets a flag only for the help. redisFlags turns that
		// flag into a --redis-line before parsing.
		if f == nil {
			f = &kong.Flag{Value: new(*line.Value), Group: line.Group}
			f.Name, f.Flag = row.Name, f
			run.Flags = append(run.Flags, f)
		}
		// A flag that is listed in another section of the help is one of Lateral's own, with its
		// own syntax. It keeps its help text.
		if f.Group.Key != line.Group.Key {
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
			f.Help += " [$" + setting.Variable(row.Name) + "]"
		}
	}
}

// isRedisLineFlag reports whether the flag for a directive has no struct field, and must be passed
// as a --redis-line. Only flags with a field have Envs set.
func isRedisLineFlag(run *kong.Node, directive string) bool {
	f := flagNamed(run, directive)
	return f == nil || len(f.Envs) == 0
}

// equivalentFlags lists groups of flags that set the same thing. Giving any flag of a group
// overrides the variables of the whole group.
var equivalentFlags = [][]string{
	{"requirepass", "resp-password-file"}, {"loglevel", "log-level"}, {"log-format", "log"}, {"resp", "port"}, {"resp", "bind"},
}

// separators holds, for each repeatable flag, the characters that separate the values in its
// variable.
var separators = map[string]string{"config": ",", "resp": ", \n", "http": ", \n", "define": " \n", "redis-line": "\n"}

// linkAddress matches values such as tcp://10.0.0.1:6379. Kubernetes and Docker put these into
// NAME_PORT for a service or linked container called NAME, so LATERAL_PORT may not come from the
// user.
var linkAddress = regexp.MustCompile(`^(tcp|udp|sctp)://`)

// variableValue returns the value of a flag's environment variable. It returns "" if a flag
// overrides the variable, or if Kubernetes or Docker injected the value.
func variableValue(flag string, origins, env map[string]string) string {
	isFlag := func(name string) bool { return strings.HasPrefix(origins[name], "--") }
	overrides := func(group []string) bool { return slices.Contains(group, flag) && slices.ContainsFunc(group, isFlag) }
	value := env[setting.Variable(flag)]
	injected := strings.HasSuffix(flag, "port") && linkAddress.MatchString(value)
	if isFlag(flag) || slices.ContainsFunc(equivalentFlags, overrides) || injected {
		return ""
	}
	return value
}

// applyVariables sets flags from their variables in env, and records each variable that it uses in
// origins.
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

// hasVariable reports whether a directive can be set by a variable. It is false for names such as
// LATERAL_USER, which applications may use for their own purposes.
func hasVariable(directive string) bool {
	return !slices.Contains([]string{"user", "include", "timeout"}, directive)
}

// directiveVariables converts variables such as LATERAL_APPENDONLY into redis.conf lines.
func directiveVariables(run *kong.Node, origins, env map[string]string) (lines []string) {
	for _, name := range slices.Concat(redisconf.Names(), databaseDirectives(env)) {
		if !hasVariable(name) || !isRedisLineFlag(run, name) {
			continue
		}
		value := variableValue(name, origins, env)
		if value == "" {
			continue
		}
		// An empty variable counts as unset, so users write "" to give an empty value.
		if value == `""` {
			value = ""
		}
		lines = append(lines, name+" "+redisconf.Quote(value))
		origins[name] = cmp.Or(origins[name], setting.Variable(name))
	}
	return lines
}
