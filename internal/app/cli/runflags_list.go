// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"lateral/internal/base/cache"
	"lateral/internal/redis/setting"
)

// The flags of lateral run are the one list of settings. The list consists of the fields of
// service.Options and the rows of package setting, which declareSettings adds. The help prints the
// list, config show and config get print its values, and config check parses and resolves it as a
// start would. A new field or row therefore needs no entry anywhere else.

// carrierFlags lists the flags that only carry other settings: lines of a redis.conf, and keys or
// variables of a cache.ccf. config show prints those settings instead. The flags' own values may
// contain passwords.
var carrierFlags = []string{"redis-line", "define"}

// ownFlags returns the value and the source of each flag of lateral run that is not a row of package
// setting. origins maps a flag's name to the flag or variable that set it.
func ownFlags(run *kong.Node, origins map[string]string) map[string]cache.Setting {
	all := map[string]cache.Setting{}
	for _, f := range run.Flags {
		if setting.Lookup(f.Name) == nil && !slices.Contains(carrierFlags, f.Name) {
			all[f.Name] = cache.Setting{Value: formatFlag(f.Target), Where: cmp.Or(origins[f.Name], defaultSource)}
		}
	}
	return all
}

// formatFlag formats the value of a flag as its environment variable would give it.
func formatFlag(value reflect.Value) string {
	switch v := value.Interface().(type) {
	case bool:
		if v {
			return "yes"
		}
		return "no"
	case []string:
		return strings.Join(v, ",")
	}
	if value.Kind() == reflect.Pointer && value.IsNil() {
		return ""
	}
	return fmt.Sprint(value.Interface())
}

// usualSpelling returns what the guide recommends instead of a flag, or "" if the flag is not
// another spelling of a setting.
func usualSpelling(flag string) string {
	for _, alias := range flagAliases {
		if alias.flag == flag {
			return alias.usual
		}
	}
	return ""
}
