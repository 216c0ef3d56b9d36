// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package containers

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"lateral/internal/testutil/packagetest"
	"lateral/internal/testutil/release"
)

// TestChartTakesReleasedValues upgrades released Helm charts to the current chart, keeping their values.
// The pod must start with both the old and the new binary, and still serve the listed HTTP paths.
func TestChartTakesReleasedValues(t *testing.T) {
	t.Parallel()
	needHelm(t)
	const ownHTTP = "extraEnv[0].name=LATERAL_HTTP,extraEnv[0].value=127.0.0.1:8080"
	for _, c := range []struct {
		release, name, set string
		open, forToken     string // HTTP paths served without and with the bearer token
	}{
		{"7ef80dee", "dashboard", ownHTTP, "/v1/status", ""},
		{"7ef80dee", "metrics", "metrics.enabled=true", "/healthz", "/v1/status"},
		{"173fc03f", "defaults", "metrics.enabled=false", "/metrics", ""},
		{"173fc03f", "metrics", "metrics.enabled=true", "/metrics", ""},
		{"86bf055d", "defaults", "metrics.enabled=false", "/metrics", ""},
		{"ac8f50ed", "defaults", "metrics.enabled=false", "/metrics", ""},
	} {
		t.Run(c.release+" "+c.name, func(t *testing.T) {
			r := release.All[slices.IndexFunc(release.All, func(r release.Release) bool { return r.Name == c.release })]
			chart := filepath.Join(r.Source(t), "contrib/helm/lateral")
			values := fmt.Sprintf("--values %s/values.yaml --set 'image.repository=lateral,replicas=1,%s'", chart, c.set)
			rendered := packagetest.Shell(t, ".", "helm template shop "+chart+" --kube-version 1.30.0 "+values)
			before := &installation{t: t, objects: documents(t, rendered)}
			in := install(t, "three", values, "--dry-run=server --is-upgrade --disable-openapi-validation --kubeconfig", serveObjects(t, rendered))
			for key := range before.object("Secret", chartName).Data {
				if in.secret(chartName, key) != before.secret(chartName, key) {
					t.Errorf("the upgrade changes the Secret's %s", key)
				}
			}
			p := in.pods[0]
			dist := packagetest.Dist(t, "1.0.0")
			for i, program := range []string{r.Program(t), filepath.Join(dist, p.im.copies[0][0])} {
				if err := packagetest.CopyFile(program, filepath.Join(p.root, p.im.entrypoint[0]), 0o755); err != nil {
					t.Fatal(err)
				}
				in.run(p)
				p.awaitProbes()
				in.expect(p, fmt.Sprint(i+1), "incr", "starts")
				p.host.Run("curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:8080"+c.open)
				if c.forToken != "" {
					in.client.Run("curl", "-fsS", "--noproxy", "*", "--oauth2-bearer", before.secret(chartName, "token"), "http://"+p.host.Addr.String()+":8080"+c.forToken)
				}
				in.delete(p)
			}
		})
	}
}

// serveObjects starts a fake Kubernetes API server that serves the rendered objects to Helm's lookup
// function. It returns the path of a kubeconfig for that server.
func serveObjects(t *testing.T, rendered string) string {
	type object = map[string]any
	answers := map[string]object{
		"/version": {"major": "1", "minor": "30", "gitVersion": "v1.30.0"},
		"/api":     {"kind": "APIVersions", "versions": []string{"v1"}},
	}
	var groups []object
	paths := map[string]string{} // of the objects, by their kind
	for version, kinds := range map[string][]string{"v1": {"Secret", "Service", "ConfigMap"}, "apps/v1": {"StatefulSet"}, "policy/v1": {"PodDisruptionBudget"}} {
		root := "/api/v1"
		if group, named := strings.CutSuffix(version, "/v1"); named {
			root, groups = "/apis/"+version, append(groups, object{"name": group, "versions": []object{{"groupVersion": version, "version": "v1"}}})
		}
		var resources []object
		for _, kind := range kinds {
			name := strings.ToLower(kind) + "s"
			resources = append(resources, object{"name": name, "kind": kind, "namespaced": true})
			paths[kind] = root + "/namespaces/default/" + name + "/"
		}
		answers[root] = object{"kind": "APIResourceList", "groupVersion": version, "resources": resources}
	}
	answers["/apis"] = object{"kind": "APIGroupList", "groups": groups}
	for document := range strings.SplitSeq(rendered, "\n---\n") {
		var o object
		if err := yaml.Unmarshal([]byte(document), &o); err != nil {
			t.Fatal(err)
		}
		if metadata, ok := o["metadata"].(object); ok {
			answers[fmt.Sprint(paths[fmt.Sprint(o["kind"])], metadata["name"])] = o
		}
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if answers[r.URL.Path] == nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(answers[r.URL.Path])
	}))
	t.Cleanup(server.Close)
	config := filepath.Join(t.TempDir(), "kubeconfig")
	text := fmt.Sprintf("{kind: Config, apiVersion: v1, current-context: c, contexts: [{name: c, context: {cluster: c, namespace: default}}], clusters: [{name: c, cluster: {server: %q}}]}", server.URL)
	if err := os.WriteFile(config, []byte("---\n"+text), 0o600); err != nil {
		t.Fatal(err)
	}
	return config
}
