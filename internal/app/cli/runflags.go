// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"reflect"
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
		run.OwnFlags, run.SettingFlags = ownFlags(line.Selected(), origins), settingFlags(line.Selected())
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

// declareSettings gives lateral run a flag for each row of package setting. It must be called after
// declareVariables.
func declareSettings(run *kong.Node) {
	line := flagNamed(run, "redis-line")
	ofCluster := &kong.Group{Key: "cluster", Title: "Cluster-wide settings, usually changed with lateral config set:"}
	for _, row := range setting.All() {
		// --maxmemory is a field of service.Options, because it has its own syntax.
		if flagNamed(run, row.Name) != nil {
			continue
		}
		model := flagNamed(run, "host")
		if row.Type.Several {
			model = line
		}
		f := &kong.Flag{Value: new(*model.Value), Group: line.Group}
		f.Name, f.Flag, f.Target = row.Name, f, reflect.New(model.Target.Type()).Elem()
		// The help lists --redis-line after the settings that it stands in for.
		run.Flags = slices.Insert(run.Flags, slices.Index(run.Flags, line), f)
		// The other flags are only for the help, because redisFlags turns them into a --redis-line.
		if row.EmptyFlagIsUnset {
			f.Envs = []string{setting.Variable(row.Name)}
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

// settingFlags returns the value of service.Options.SettingFlags, once the command line has been parsed.
func settingFlags(run *kong.Node) map[string]string {
	values := map[string]string{}
	for _, f := range run.Flags {
		row, value := setting.Lookup(f.Name), formatFlag(f.Target)
		if row == nil || !row.EmptyFlagIsUnset || value == "" {
			continue
		}
		if row.Type.Several { // the flag may be repeated, and may have commas between its values
			value = strings.ReplaceAll(value, ",", " ")
		}
		values[f.Name] = value
	}
	return values
}

// isRedisLineFlag reports whether the flag for a directive must be passed as a --redis-line. Only the
// flags that kong parses have Envs set.
func isRedisLineFlag(run *kong.Node, directive string) bool {
	f := flagNamed(run, directive)
	return f == nil || len(f.Envs) == 0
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
	overrides := func(row *setting.Setting) bool {
		return flag == row.Name && isFlag(row.OwnFlag) || flag == row.OwnFlag && isFlag(row.Name)
	}
	value := env[setting.Variable(flag)]
	injected := strings.HasSuffix(flag, "port") && linkAddress.MatchString(value)
	if value == "" || isFlag(flag) || injected || slices.ContainsFunc(setting.All(), overrides) {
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
	if row := setting.Lookup(directive); row != nil {
		return !row.NoVariable
	}
	return directive != "user" && directive != "include"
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
