// SPDX-License-Identifier: Apache-2.0

// Package schema validates the container examples against the Kubernetes API types and the Compose
// schema. It is a separate module to keep those dependencies out of the main module.
package schema

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

// The Kubernetes examples decode into their API types without unknown or duplicate fields.
func TestKubernetes(t *testing.T) {
	for file, kinds := range map[string]int{"kubernetes.yaml": 4, "light-sidecar.yaml": 2} {
		text, err := os.ReadFile("../../contrib/container/" + file)
		if err != nil {
			t.Fatal(err)
		}
		checkKinds(t, text, kinds)
	}
}

func render(values string, flags ...string) ([]byte, error) {
	args := []string{"template", "shop", "../../contrib/helm/lateral", "--kube-version", "1.30.0", "--values", "../testdata/values/" + values + ".yaml"}
	return exec.Command("helm", append(args, flags...)...).CombinedOutput()
}

// The rendered Helm chart decodes into the Kubernetes API types without unknown or duplicate fields.
func TestChart(t *testing.T) {
	for values, kinds := range map[string]int{"three": 5, "witness": 6, "placed": 4} {
		t.Run(values, func(t *testing.T) {
			text, err := render(values, "--set", fmt.Sprint("metrics.dashboard=", values == "witness"))
			if err != nil {
				t.Fatalf("helm template: %v\n%s", err, text)
			}
			checkKinds(t, text, kinds)
		})
	}
}

// The pods claim volumes unless persistence.enabled is false. The value is missing after
// "helm upgrade --reuse-values" from a released chart, which null imitates.
func TestChartClaimsVolumes(t *testing.T) {
	for enabled, want := range map[string]int{"true": 2, "null": 2, "false": 0} {
		text, err := render("witness", "--set", "persistence.enabled="+enabled)
		if err != nil {
			t.Fatalf("helm template: %v\n%s", err, text)
		}
		checkKinds(t, text, 6)
		if got := strings.Count(string(text), "volumeClaimTemplates:"); got != want {
			t.Errorf("persistence.enabled=%s: %d StatefulSets claim volumes, want %d", enabled, got, want)
		}
	}
}

// A dollar sign in config, as in a password, survives the expansion of variables by Kubernetes.
func TestChartEscapesDollarSigns(t *testing.T) {
	text, err := render("three", "--set", "config={user shop on >a$$b$(c)}")
	if want := "user shop on >a$$$$b$$(c)"; err != nil || !strings.Contains(string(text), want) {
		t.Errorf("helm template = %v, want a variable with %q:\n%s", err, want, text)
	}
}

// Only the clients' Service prefers nearby pods, and only on request.
func TestChartPrefersNearbyPods(t *testing.T) {
	for values, want := range map[string]int{"three": 0, "placed": 1} {
		text, err := render(values)
		if err != nil {
			t.Fatalf("helm template: %v\n%s", err, text)
		}
		if got := strings.Count(string(text), "trafficDistribution:"); got != want {
			t.Errorf("%s: %d Services have a trafficDistribution, want %d", values, got, want)
		}
	}
}

func TestChartRefuses(t *testing.T) {
	for set, want := range map[string]string{
		"replicas=2":                        "set witness.enabled=true",
		"witness.enabled=true":              "set replicas=2",
		"replicas=0":                        "replicas",
		"replicaCount=5":                    "replicaCount",
		"image.repository=":                 "set image.repository",
		"resources.limits.memory=null":      "memory",
		"persistence.size=2GB":              "size",
		"persistence.enabled=no":            "boolean",
		"service.trafficDistribution=Local": "PreferSameNode",
		"password=a,existingSecret=b":       "put it into that Secret",
	} {
		text, err := render("three", "--set", set)
		if err == nil || !strings.Contains(string(text), want) {
			t.Errorf("%s: %v, want an error with %q\n%.300s", set, err, want, text)
		}
	}
}

func checkKinds(t *testing.T, text []byte, kinds int) {
	seen := map[string]bool{}
	for i, doc := range strings.Split(string(text), "\n---\n") {
		var head struct{ APIVersion, Kind string }
		if err := yaml.Unmarshal([]byte(doc), &head); err != nil {
			t.Fatalf("document %d: %v", i, err)
		}
		into, known := map[string]any{
			"v1 Secret": &corev1.Secret{}, "v1 Service": &corev1.Service{}, "apps/v1 StatefulSet": &appsv1.StatefulSet{}, "apps/v1 Deployment": &appsv1.Deployment{},
			"v1 ConfigMap": &corev1.ConfigMap{}, "networking.k8s.io/v1 NetworkPolicy": &networkingv1.NetworkPolicy{}, "policy/v1 PodDisruptionBudget": &policyv1.PodDisruptionBudget{},
		}[head.APIVersion+" "+head.Kind]
		if !known {
			t.Errorf("document %d: this test does not know %q", i, head)
			continue
		}
		text, err := yaml.YAMLToJSONStrict([]byte(doc))
		if err != nil {
			t.Fatalf("converting %s to JSON: %v", head.Kind, err)
		}
		strict, err := json.UnmarshalStrict(text, into)
		if err := errors.Join(append(strict, err)...); err != nil {
			t.Errorf("strict decoding of %s: %v", head.Kind, err)
		}
		seen[head.Kind] = true
		if d, ok := into.(*appsv1.Deployment); ok {
			orderly(t, d.Spec.Template.Spec)
		}
		if s, ok := into.(*appsv1.StatefulSet); ok {
			persistent(t, s.Spec)
		}
	}
	if len(seen) != kinds {
		t.Errorf("unexpected number of object kinds: %v", seen)
	}
}

// orderly checks that a pod starts Lateral before the application and stops Lateral after it.
func orderly(t *testing.T, pod corev1.PodSpec) {
	t.Helper()
	if len(pod.InitContainers) != 1 || len(pod.Containers) != 1 {
		t.Fatalf("%d init containers and %d others, want Lateral and web", len(pod.InitContainers), len(pod.Containers))
	}
	if p := pod.InitContainers[0].RestartPolicy; p == nil || *p != corev1.ContainerRestartPolicyAlways {
		t.Errorf("restartPolicy %v: the application would wait for the end of Lateral", p)
	}
	if pod.InitContainers[0].StartupProbe == nil {
		t.Error("without a startupProbe the application may start before Lateral answers")
	}
	light := slices.ContainsFunc(pod.InitContainers[0].Env, func(v corev1.EnvVar) bool { return v.Name == "LATERAL_LIGHT" })
	if !light && (pod.Affinity == nil || pod.Affinity.PodAntiAffinity == nil) {
		t.Error("without anti-affinity all holders of a session may share a machine")
	}
}

// persistent checks that the pods start in parallel, each with a writable volume.
func persistent(t *testing.T, set appsv1.StatefulSetSpec) {
	t.Helper()
	pod := set.Template.Spec
	group := pod.Containers[0].SecurityContext.RunAsGroup
	if pod.SecurityContext == nil || *pod.SecurityContext.FSGroup != *group {
		t.Error("without fsGroup Lateral cannot write to its volume")
	}
	volumes := len(set.VolumeClaimTemplates)
	if slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == "data" && v.EmptyDir != nil }) {
		volumes++
	}
	if set.PodManagementPolicy != appsv1.ParallelPodManagement || volumes != 1 {
		t.Errorf("policy %q, %d volumes: the first pod would wait for the second, or have no data", set.PodManagementPolicy, volumes)
	}
}

// The Compose example is valid according to the Compose loader.
func TestCompose(t *testing.T) {
	options, err := cli.NewProjectOptions([]string{"../../contrib/container/compose.yaml"}, cli.WithName("lateral"),
		cli.WithEnv([]string{"LATERAL_JOIN=invitation", "REDIS_PASSWORD=password"}))
	if err != nil {
		t.Fatal(err)
	}
	project, err := options.LoadProject(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if names := project.ServiceNames(); len(names) != 4 {
		t.Errorf("services = %v, want 4", names)
	}
	if witness := project.Services["witness"]; witness.Environment["LATERAL_JOIN"] == nil || len(witness.Networks["default"].Aliases) > 0 {
		t.Errorf("the witness has the variables %v and the network %+v, want the invitation and no alias", witness.Environment, witness.Networks["default"])
	}
}
