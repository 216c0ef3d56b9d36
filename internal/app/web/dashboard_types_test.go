// SPDX-License-Identifier: Apache-2.0

package web

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/ops/history"
)

var (
	tsInterface = regexp.MustCompile(`(?ms)^interface (\w+)(?: extends \w+)? \{(?: ([^\n]*) \}$|\n(.*?)^\})`)
	tsInline    = regexp.MustCompile(`\{[^{}]*\}`)
	tsField     = regexp.MustCompile(`(\w+)(\??): (\w*)`)
)

// tsc finds a script that reads a missing field only if dashboard.d.ts declares the field as optional. So
// every field that the Go type may omit must be declared that way.
func TestOmittedFieldsAreDeclaredOptional(t *testing.T) {
	text, err := os.ReadFile("dashboard.d.ts")
	if err != nil {
		t.Fatal(err)
	}
	unchecked := map[string]string{}
	for _, m := range tsInterface.FindAllStringSubmatch(string(text), -1) {
		unchecked[m[1]] = tsInline.ReplaceAllString(m[2]+m[3], "")
	}
	checked := 0
	var check func(name string, of reflect.Type)
	check = func(name string, of reflect.Type) {
		for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
			of = of.Elem()
		}
		body, found := unchecked[name]
		if !found {
			return
		}
		delete(unchecked, name)
		fields := map[string]reflect.StructField{}
		for _, f := range reflect.VisibleFields(of) {
			jsonName, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if outer, shadowed := fields[jsonName]; !shadowed || len(f.Index) < len(outer.Index) {
				fields[jsonName] = f
			}
		}
		for _, declared := range tsField.FindAllStringSubmatch(body, -1) {
			f, exists := fields[declared[1]]
			switch {
			case !exists:
				t.Errorf("%s.%s is not a field of %v", name, declared[1], of)
			case declared[2] == "" && strings.Contains(f.Tag.Get("json"), ",omit"):
				t.Errorf("%s.%s is declared as required, but %v may omit it", name, declared[1], of)
			default:
				checked++
				check(declared[3], f.Type)
			}
		}
	}
	for name, value := range map[string]any{"Hello": Hello{}, "View": View{}, "Batch": Batch{}, "Health": history.Health{}, "Timeline": history.Timeline{},
		"ClusterClients": clusterClients{}, "TreeLevel": TreeLevel{}, "Shown": Shown{}, "Usage": usage{}, "Holding": cache.Holding{}} {
		check(name, reflect.TypeOf(value))
	}
	if checked < 100 {
		t.Errorf("only %d fields were checked; the patterns do not match dashboard.d.ts", checked)
	}
}
