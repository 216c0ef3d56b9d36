// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"lateral/internal/testutil/lab"
	"lateral/secret"
)

// An image is what the Containerfile says.
type image struct {
	copies          [][2]string // from, to: the program, its licences
	uid, gid        uint32
	entrypoint, cmd []string
}

// imageOf reads a Containerfile of the few instructions that ours has.
func imageOf(t *testing.T) (im image) {
	t.Helper()
	text, err := os.ReadFile("../contrib/container/Containerfile")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		var err error
		switch word {
		case "", "#", "ARG", "ENV", "EXPOSE", "WORKDIR":
		case "FROM":
			if rest != "scratch" && rest != "scratch AS tmp" {
				t.Errorf("FROM %s: there is more in the image than the program", rest)
			}
		case "COPY":
			f := strings.Fields(rest)
			if f[len(f)-1] == "/" || f[0] == "--from=tmp" { // the stage of the empty directories: TestImage looks at them
				continue
			}
			im.copies = append(im.copies, [2]string{strings.ReplaceAll(f[len(f)-2], "${TARGETARCH}", "amd64"), f[len(f)-1]})
		case "USER":
			u, g, _ := strings.Cut(rest, ":")
			uid, e1 := strconv.ParseUint(u, 10, 32)
			gid, e2 := strconv.ParseUint(g, 10, 32)
			im.uid, im.gid, err = uint32(uid), uint32(gid), errors.Join(e1, e2)
		case "ENTRYPOINT":
			err = json.Unmarshal([]byte(rest), &im.entrypoint)
		case "CMD":
			err = json.Unmarshal([]byte(rest), &im.cmd)
		default:
			t.Fatalf("this test does not know %s", word)
		}
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	if im.uid == 0 || len(im.copies) != 2 || len(im.entrypoint) != 1 || len(im.cmd) == 0 {
		t.Fatalf("the Containerfile says %+v", im)
	}
	return im
}

// A manifest is what this test looks at in files of Kubernetes.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		ClusterIP                string `yaml:"clusterIP"`
		PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
		Template                 struct {
			Spec struct {
				InitContainers []container `yaml:"initContainers"`
				Containers     []container
			}
		}
	}
}

// A container is one of a pod.
type container struct {
	Name            string
	Args            []string
	RestartPolicy   string `yaml:"restartPolicy"`
	StartupProbe    probe  `yaml:"startupProbe"`
	LivenessProbe   probe  `yaml:"livenessProbe"`
	ReadinessProbe  probe  `yaml:"readinessProbe"`
	SecurityContext struct {
		User     uint32 `yaml:"runAsUser"`
		Group    uint32 `yaml:"runAsGroup"`
		ReadOnly bool   `yaml:"readOnlyRootFilesystem"`
	} `yaml:"securityContext"`
	Env []struct{ Name, Value string }
}

type probe struct {
	Exec struct{ Command []string }
}

// sidecar returns the Deployment's Lateral. Only an init container that is restarted always
// starts before the application and is stopped after it.
func sidecar(t *testing.T, k map[string]manifest) container {
	t.Helper()
	pod := k["Deployment"].Spec.Template.Spec
	if len(pod.InitContainers) != 1 || len(pod.Containers) != 1 || pod.InitContainers[0].RestartPolicy != "Always" || pod.Containers[0].Name != "web" {
		t.Fatalf("Lateral is no sidecar of web: %+v", pod)
	}
	return pod.InitContainers[0]
}

// manifests returns the documents of kubernetes.yaml by kind.
func manifests(t *testing.T) map[string]manifest {
	t.Helper()
	text, err := os.ReadFile("../contrib/container/kubernetes.yaml")
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]manifest{}
	for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var m manifest
		if err := d.Decode(&m); errors.Is(err, io.EOF) {
			return out
		} else if err != nil {
			t.Fatal(err)
		}
		out[m.Kind] = m
	}
}

// settings are the lines of a ccf that say something.
func settings(text string) (out []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			out = append(out, line)
		}
	}
	return out
}

// TestContainerFiles: what compose and Kubernetes run is the same, and fits the image.
func TestContainerFiles(t *testing.T) {
	im, k := imageOf(t), manifests(t)
	plain, err := os.ReadFile("../contrib/container/cache.ccf")
	if err != nil {
		t.Fatal(err)
	}
	ccf := settings(string(plain))
	if got := settings(k["ConfigMap"].Data["cache.ccf"]); !reflect.DeepEqual(got, ccf) {
		t.Errorf("the ConfigMap has another ccf:\n%s", strings.Join(got, "\n"))
	}
	peers := k["Service"]
	if want := "jcs.auxiliary.LTCP.attributes.DnsPeers=" + peers.Metadata.Name + ":57462"; ccf[len(ccf)-1] != want || peers.Spec.ClusterIP != "None" || !peers.Spec.PublishNotReadyAddresses {
		t.Errorf("peers are found by %s, and the service is %+v", ccf[len(ccf)-1], peers)
	}
	beside := sidecar(t, k)
	if s := beside.SecurityContext; s.User != im.uid || s.Group != im.gid || !s.ReadOnly {
		t.Errorf("securityContext %+v, image %+v", s, im)
	}
	if !reflect.DeepEqual(beside.Args[:len(im.cmd)], im.cmd) || k["NetworkPolicy"].Kind == "" {
		t.Errorf("arguments %q, image %q", beside.Args, im.cmd)
	}
	text, err := os.ReadFile("../contrib/container/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var compose struct {
		Services map[string]struct {
			Command     []string
			ReadOnly    bool     `yaml:"read_only"`
			NetworkMode string   `yaml:"network_mode"`
			DependsOn   []string `yaml:"depends_on"`
			Networks    map[string]struct{ Aliases []string }
			Healthcheck struct{ Test []string }
		}
	}
	if err := yaml.Unmarshal(text, &compose); err != nil {
		t.Fatal(err)
	}
	for _, n := range []string{"1", "2"} {
		s, web, holds := compose.Services["lateral"+n], compose.Services["web"+n], compose.Services["pod"+n]
		if web.NetworkMode != "service:pod"+n || holds.NetworkMode != "" || !slices.Contains(holds.Networks["default"].Aliases, peers.Metadata.Name) {
			t.Errorf("the network of host %s is web's %q, or %+v: a new image of web would take it from Lateral", n, web.NetworkMode, holds)
		}
		if !slices.Equal(web.DependsOn, []string{"lateral" + n}) {
			t.Errorf("web%s depends on %q: it would be stopped after its Lateral", n, web.DependsOn)
		}
		if want := append(beside.Args[:len(beside.Args):len(beside.Args)], "--ready-nodes", "2"); !reflect.DeepEqual(s.Command, want) || !s.ReadOnly || s.NetworkMode != "service:pod"+n || s.Healthcheck.Test[1] != beside.ReadinessProbe.Exec.Command[0] {
			t.Errorf("compose runs %+v", s)
		}
	}
}

// A pod is a host in whose empty root, as the image's user, commands run.
type pod struct {
	t    *testing.T
	host *lab.Host
	im   image
	root string
}

// newPod makes the root that the Containerfile describes, with what an engine
// mounts: the ConfigMap, /tmp and resolv.conf.
func newPod(t *testing.T, h *lab.Host, im image, dist, ccf, nameserver string) *pod {
	t.Helper()
	p := &pod{t, h, im, t.TempDir()}
	for _, dir := range []string{"etc/lateral", "tmp"} {
		if err := os.MkdirAll(filepath.Join(p.root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for dir := p.root; dir != os.TempDir() && dir != "/"; dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil { // the way there
			t.Fatal(err)
		}
	}
	err := errors.Join(
		place(filepath.Join(dist, im.copies[0][0]), filepath.Join(p.root, im.copies[0][1]), 0o755, time.Now()),
		place(filepath.Join(dist, im.copies[1][0]), filepath.Join(p.root, im.copies[1][1]), 0o644, time.Now()),
		os.Chmod(filepath.Join(p.root, "tmp"), 0o777|os.ModeSticky),
		os.WriteFile(filepath.Join(p.root, "etc/lateral/cache.ccf"), []byte(ccf), 0o644),
		os.WriteFile(filepath.Join(p.root, "etc/resolv.conf"), []byte("nameserver "+nameserver+"\noptions timeout:1\n"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// mountSecret adds a ccf that names a secret's file, and that file as the kubelet makes it with
// fsGroup: root's, readable by the group, behind a symbolic link.
func (p *pod) mountSecret(ccf string, s secret.Secret) {
	p.t.Helper()
	_, name, _ := strings.Cut(strings.TrimSpace(ccf), "ClusterSecretFile=")
	link := filepath.Join(p.root, name)
	target := filepath.Join("..data", filepath.Base(link))
	file := filepath.Join(filepath.Dir(link), target)
	err := errors.Join(
		os.WriteFile(filepath.Join(p.root, "etc/lateral/secret.ccf"), []byte(ccf), 0o644),
		os.MkdirAll(filepath.Dir(file), 0o755),
		os.WriteFile(file, []byte(secret.Text([]secret.Secret{s}, time.Now())), 0o400),
		os.Chown(file, 0, int(p.im.gid)),
		os.Chmod(file, 0o440),
		os.Symlink(target, link))
	if err != nil {
		p.t.Fatal(err)
	}
}

// start runs a command of the image.
func (p *pod) start(program string, args ...string) *lab.Proc {
	p.t.Helper()
	c := exec.Command(program, args...)
	c.Dir, c.Env = "/", []string{}
	c.SysProcAttr = &syscall.SysProcAttr{Chroot: p.root, Credential: &syscall.Credential{Uid: p.im.uid, Gid: p.im.gid}}
	proc, err := p.host.StartCmd(c)
	if err != nil {
		p.t.Fatal(err)
	}
	return proc
}

// exec runs the program to its end, as `kubectl exec` does.
func (p *pod) exec(args ...string) string {
	p.t.Helper()
	proc := p.start(p.im.entrypoint[0], args...)
	if err := proc.Wait(2 * lab.Patience); err != nil {
		p.t.Errorf("%q: %v\n%s", args, err, strings.Join(proc.Lines(), "\n"))
	}
	return strings.Join(proc.Lines(), "\n")
}

// retry repeats a command until it succeeds, and returns its output.
func (p *pod) retry(args ...string) (out string) {
	p.t.Helper()
	lab.Eventually(p.t, lab.Patience, func() error {
		proc := p.start(p.im.entrypoint[0], args...)
		err := proc.Wait(lab.Patience)
		if out = strings.Join(proc.Lines(), "\n"); err != nil {
			return fmt.Errorf("%q: %w\n%s", args, err, out)
		}
		return nil
	})
	return out
}

// TestPods runs what kubernetes.yaml says in two hosts that hear no multicast,
// in an empty root, as its user: they find each other by DNS, are ready, and share a session, with one in the place of a pod that was lost, too.
func TestPods(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root")
	}
	im, k := imageOf(t), manifests(t)
	l := lab.New(t, lab.Options{Hosts: 4, NoRoute: true})
	beside := sidecar(t, k)
	ns := l.Hosts[2].Addr.String()
	dns := serveDNS(t, l.Hosts[2], k["Service"].Metadata.Name)
	dist, _ := versions(t)
	clusterSecret := secret.New()
	var pods []*pod
	var procs []*lab.Proc
	start := func(h *lab.Host) *pod {
		p := newPod(t, h, im, dist, k["ConfigMap"].Data["cache.ccf"], ns)
		p.mountSecret(k["ConfigMap"].Data["secret.ccf"], clusterSecret)
		dns.add(h.Addr)
		procs = append(procs, p.start(im.entrypoint[0], beside.Args...))
		return p
	}
	for _, h := range l.Hosts[:2] {
		pods = append(pods, start(h))
	}
	probe := beside.ReadinessProbe.Exec.Command
	redis := strings.TrimPrefix(k["Deployment"].Spec.Template.Spec.Containers[0].Env[0].Value, "redis://")
	for i, p := range pods {
		p.retry(beside.StartupProbe.Exec.Command[1:]...)
		procs[i].WaitLine(`msg="serving RESP" addr=`+redis, lab.Patience) // what web is told to dial
		p.exec("mesh", "--wait", "1m", "--nodes", "2")
		p.exec(append(probe[1:len(probe):len(probe)], "--wait", "1m")...)
	}
	pods[0].retry("put", "SessionCache", "4711", "anna", "--acks", "1") // a stalled peer misses AckTimeout
	if got := pods[1].exec("get", "SessionCache", "4711"); got != "anna" {
		t.Errorf("the other pod has %q", got)
	}
	if dns.asked() == 0 {
		t.Error("nobody asked DNS")
	}
	procs[1].Kill() // DNS goes on naming it, as if its machine were gone
	next := start(l.Hosts[3])
	procs[2].WaitLine(`msg="link up"`, lab.Patience)
	if got := next.retry("get", "SessionCache", "4711"); got != "anna" {
		t.Errorf("the pod in the place of one that was lost has %q", got)
	}

	live := beside.LivenessProbe.Exec.Command
	next.exec(live[1:]...)
	procs[2].Stop()
	if err := next.start(live[0], live[1:]...).Wait(lab.Patience); err == nil || errors.Is(err, lab.ErrRunning) {
		t.Errorf("the liveness probe of a pod that hangs: %v", err)
	}
	procs[2].Cont()

	// Scaled to one.
	procs[2].Signal(syscall.SIGTERM)
	if err := procs[2].Wait(lab.Patience); err != nil {
		t.Errorf("a pod ends with %v", err)
	}
	pods[0].retry("put", "SessionCache", "4712", "bob")
}

// TestImage builds the image, where there is buildah.
func TestImage(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("buildah"); err != nil {
		lab.Missing(t, "needs buildah")
	}
	dist, _ := versions(t)
	store := []string{"--storage-driver", "vfs", "--root", t.TempDir(), "--runroot", t.TempDir()}
	run := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), "buildah", append(store, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("buildah %q: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	run("build", "--layers", "--isolation", "chroot", "-f", "../contrib/container/Containerfile", "-t", "lateral", dist) // as podman does
	says := run("inspect", "--type", "image", "--format", "{{.OCIv1.Config.User}} {{.OCIv1.Config.Entrypoint}} {{.OCIv1.Config.Cmd}}", "localhost/lateral")
	if want := "65532:65532 [/usr/bin/lateral] [run --service web --config /etc/lateral]"; says != want {
		t.Errorf("the image has %q, want %q", says, want)
	}
	root := run("mount", run("from", "localhost/lateral"))
	if st, err := os.Stat(root + "/tmp"); err != nil || st.Mode().Perm() != 0o777 {
		t.Errorf("/tmp: %v %v: what an engine mounts there takes its mode when the container starts again", st, err)
	}
	files, err := filepath.Glob(root + "/*/*/*")
	if err != nil || !slices.Equal(files, []string{root + "/usr/bin/lateral", root + "/var/lib/lateral"}) {
		t.Errorf("in the image are %q %v", files, err)
	}
	var state syscall.Stat_t
	if err := syscall.Stat(root+"/var/lib/lateral", &state); err != nil || state.Uid != 65532 {
		t.Errorf("the state directory belongs to %d: %v", state.Uid, err)
	}
	if text, err := os.ReadFile(root + "/licenses/lateral"); err != nil || !strings.Contains(string(text), "\ngolang.org/x/net v") {
		t.Errorf("the licences in the image: %d bytes, %v", len(text), err)
	}
	out, err := exec.CommandContext(t.Context(), root+"/usr/bin/lateral", "version").Output()
	if err != nil || !strings.HasPrefix(string(out), "lateral 1.0.0 (commit 0123abc, ") {
		t.Errorf("the program in it says %q %v", out, err)
	}
}
