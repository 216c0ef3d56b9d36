// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package containers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/packagetest"
)

// A pod runs commands on a host as the image's user, in a chroot with the image's files.
type pod struct {
	t    *testing.T
	host *lab.Host
	im   image
	root string
	env  []string // in addition to the image's variables
}

// newPod builds the root file system that the Containerfile describes. It adds /tmp and resolv.conf, which a container engine would mount.
func newPod(t *testing.T, h *lab.Host, im image, dist, nameserver string) *pod {
	t.Helper()
	p := &pod{t: t, host: h, im: im, root: t.TempDir()}
	for _, dir := range []string{"etc/lateral", "tmp"} {
		if err := os.MkdirAll(filepath.Join(p.root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for dir := p.root; dir != os.TempDir() && dir != "/"; dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil { // the image's user must be able to traverse the parent directories
			t.Fatal(err)
		}
	}
	err := errors.Join(
		packagetest.CopyFile(filepath.Join(dist, im.copies[0][0]), filepath.Join(p.root, im.copies[0][1]), 0o755),
		packagetest.CopyFile(filepath.Join(dist, im.copies[1][0]), filepath.Join(p.root, im.copies[1][1]), 0o644),
		os.Chmod(filepath.Join(p.root, "tmp"), 0o777|os.ModeSticky),
		os.WriteFile(filepath.Join(p.root, "etc/resolv.conf"), []byte("nameserver "+nameserver+"\noptions timeout:1\n"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// mountVolume makes the state directory writable.
func (p *pod) mountVolume() {
	p.t.Helper()
	dir := filepath.Join(p.root, stateDir)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, int(p.im.uid), int(p.im.gid))); err != nil {
		p.t.Fatal(err)
	}
}

// emptyVolume replaces the state directory with an empty one.
func (p *pod) emptyVolume() {
	p.t.Helper()
	if err := os.RemoveAll(filepath.Join(p.root, stateDir)); err != nil {
		p.t.Fatal(err)
	}
	p.mountVolume()
}

// mountSecret adds a ccf file that sets ClusterSecretFile, and mounts the secret at that path.
func (p *pod) mountSecret(ccf string, s secret.Secret) {
	p.t.Helper()
	_, name, _ := strings.Cut(strings.TrimSpace(ccf), "ClusterSecretFile=")
	if err := os.WriteFile(filepath.Join(p.root, "etc/lateral/secret.ccf"), []byte(ccf), 0o644); err != nil {
		p.t.Fatal(err)
	}
	p.mountFile(name, secret.Text([]secret.Secret{s}, time.Now()))
}

// mountFile mounts a file of a Kubernetes Secret as the kubelet does with fsGroup: owned by root, group-readable and behind a symbolic link.
func (p *pod) mountFile(name, text string) {
	p.t.Helper()
	link := filepath.Join(p.root, name)
	target := filepath.Join("..data", filepath.Base(link))
	file := filepath.Join(filepath.Dir(link), target)
	err := errors.Join(
		os.MkdirAll(filepath.Dir(file), 0o755),
		os.WriteFile(file, []byte(text), 0o400),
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
	c.Dir, c.Env = "/", slices.Concat(p.im.env, p.env)
	c.SysProcAttr = &syscall.SysProcAttr{Chroot: p.root, Credential: &syscall.Credential{Uid: p.im.uid, Gid: p.im.gid}}
	proc, err := p.host.StartCmd(c)
	if err != nil {
		p.t.Fatal(err)
	}
	return proc
}

// exec runs a lateral command in the pod and returns its output. The command must succeed.
func (p *pod) exec(args ...string) string {
	p.t.Helper()
	proc := p.start(p.im.entrypoint[0], args...)
	if err := proc.Wait(2 * lab.MaxWait); err != nil {
		p.t.Errorf("lateral %q: %v\n%s", args, err, strings.Join(proc.Lines(), "\n"))
	}
	return strings.Join(proc.Lines(), "\n")
}

// retry repeats a command until it succeeds, and returns its output.
func (p *pod) retry(args ...string) (out string) {
	p.t.Helper()
	lab.Eventually(p.t, lab.MaxWait, func() error {
		proc := p.start(p.im.entrypoint[0], args...)
		err := proc.Wait(lab.MaxWait)
		out = strings.Join(proc.Lines(), "\n")
		if err != nil {
			return fmt.Errorf("%q: %w\n%s", args, err, out)
		}
		return nil
	})
	return out
}

// Without multicast, the pods of kubernetes.yaml find each other through DNS, become ready and share
// sessions. The replacement for a lost pod gets the sessions too.
func TestPods(t *testing.T) {
	t.Parallel()
	l := containerLab(t, 4)
	im, k := imageOf(t), manifests(t, "kubernetes.yaml")
	beside := sidecar(t, k)
	ns := l.Hosts[2].Addr.String()
	dns := serveDNS(t, l.Hosts[2], k["Service"].Metadata.Name)
	dist := packagetest.Dist(t, "1.0.0")
	invitation := newPod(t, l.Hosts[2], im, dist, ns).exec(inviteCommand(t, "kubernetes.yaml")...)
	var pods []*pod
	var procs []*lab.Proc
	start := func(h *lab.Host) *pod {
		p := newPod(t, h, im, dist, ns)
		p.env = []string{beside.Env[0].Name + "=" + invitation}
		dns.add(h.Addr)
		procs = append(procs, p.start(im.entrypoint[0], beside.Args...))
		return p
	}
	for _, h := range l.Hosts[:2] {
		pods = append(pods, start(h))
	}
	probe := beside.ReadinessProbe.Exec.Command
	address := strings.TrimPrefix(k["Deployment"].Spec.Template.Spec.Containers[0].Env[0].Value, "redis://")
	for i, p := range pods {
		p.retry(beside.StartupProbe.Exec.Command[1:]...)
		procs[i].WaitLine(`msg="serving RESP" addr=`+address, lab.MaxWait) // the address that the application is configured to use
		p.exec("mesh", "--wait", "1m", "--nodes", "2")
		p.exec(append(probe[1:len(probe):len(probe)], "--wait", "1m")...)
	}
	pods[0].retry("put", "RespDB0", "4711", "anna", "--acks", "1") // retry, because a stalled peer can exceed AckTimeout
	if got := pods[1].exec("get", "RespDB0", "4711"); got != "anna" {
		t.Errorf("the other pod has %q", got)
	}
	if dns.asked() == 0 {
		t.Error("no pod queried DNS")
	}
	procs[1].Kill() // DNS still lists the pod, as after the loss of its machine
	next := start(l.Hosts[3])
	procs[2].WaitLine(`msg="link up"`, lab.MaxWait)
	if got := next.retry("get", "RespDB0", "4711"); got != "anna" {
		t.Errorf("the pod in the place of one that was lost has %q", got)
	}

	live := beside.LivenessProbe.Exec.Command
	next.exec(live[1:]...)
	procs[2].Stop()
	if err := next.start(live[0], live[1:]...).Wait(lab.MaxWait); err == nil || errors.Is(err, lab.ErrRunning) {
		t.Errorf("the liveness probe of a pod that hangs: %v", err)
	}
	procs[2].Cont()

	// A single remaining pod still accepts writes.
	stop(t, procs[2])
	pods[0].retry("put", "RespDB0", "4712", "bob")
}

// Sidecars keep their data and serve after a takeover if two of three pods are lost, whether or not the primary is
// among them.
func TestSidecarsOutliveTheirMajority(t *testing.T) {
	t.Parallel()
	for name, survivor := range map[string]int{"the primary stays": 0, "a copy stays": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, im, k := containerLab(t, 1), imageOf(t), manifests(t, "kubernetes.yaml")
			beside, ns := sidecar(t, k), l.Hosts[0].Addr.String()
			dns := serveDNS(t, l.Hosts[0], k["Service"].Metadata.Name)
			dist := packagetest.Dist(t, "1.0.0")
			invitation := newPod(t, l.Hosts[0], im, dist, ns).exec(inviteCommand(t, "kubernetes.yaml")...)
			start := func() (*pod, *lab.Proc) {
				p := newPod(t, l.AddHost(), im, dist, ns)
				p.env = []string{beside.Env[0].Name + "=" + invitation}
				dns.add(p.host.Addr)
				return p, p.start(im.entrypoint[0], beside.Args...)
			}
			var pods [3]*pod
			var procs [3]*lab.Proc
			for i := range pods {
				pods[i], procs[i] = start()
				awaitReply(t, pods[i].host, "OK", "set", "session", "anna")
			}
			pods[survivor].retry("status")

			for i, p := range pods {
				if i != survivor {
					p.host.CableOut()
					procs[i].Kill()
					dns.remove(p.host.Addr)
				}
			}
			replacement, _ := start()
			pods[survivor].retry("takeover", "--yes")
			awaitReply(t, replacement.host, "anna", "get", "session")
			awaitReply(t, pods[survivor].host, "OK", "set", "session", "berta")
			replacement.retry("status")
		})
	}
}

// redis sends a command from a host, and returns what redis-cli prints.
func redis(h *lab.Host, args ...string) string {
	out, _ := h.Command("redis-cli", append([]string{"--no-auth-warning"}, args...)...).CombinedOutput()
	return strings.TrimSpace(string(out))
}

func awaitReply(t *testing.T, h *lab.Host, want string, args ...string) {
	t.Helper()
	lab.Eventually(t, 2*lab.MaxWait, func() error {
		if got := redis(h, args...); got != want {
			return fmt.Errorf("%q: %q, want %q", args, got, want)
		}
		return nil
	})
}

func containerLab(t *testing.T, hosts int) *lab.Lab {
	t.Helper()
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root")
	}
	if _, err := exec.LookPath("redis-cli"); err != nil {
		lab.Missing(t, "needs redis-cli")
	}
	return lab.New(t, lab.Options{Hosts: hosts, NoRoute: true})
}

func stop(t *testing.T, p *lab.Proc) {
	t.Helper()
	p.Signal(syscall.SIGTERM)
	if err := p.Wait(lab.MaxWait); err != nil {
		t.Errorf("the container ends with %v\n%s", err, strings.Join(p.Lines(), "\n"))
	}
}

// TestDefaultContainer runs the image's default command without configuration, with environment variables, and with mounted files.
func TestDefaultContainer(t *testing.T) {
	t.Parallel()
	l, im := containerLab(t, 2), imageOf(t)
	dist := packagetest.Dist(t, "1.0.0")
	inside, outside := l.Hosts[0], l.Hosts[1]
	p := newPod(t, inside, im, dist, outside.Addr.String())
	p.mountVolume()
	node := p.start(im.entrypoint[0], im.cmd...)
	node.WaitLine("LATERAL_BIND=0.0.0.0", lab.MaxWait)
	awaitReply(t, inside, "OK", "set", "k", "v")
	if got := redis(outside, "-h", inside.Addr.String(), "ping"); !strings.Contains(got, "refused") {
		t.Errorf("another host gets %q, want a refused connection", got)
	}
	stop(t, node)

	p.env = []string{"LATERAL_BIND=0.0.0.0", "LATERAL_REQUIREPASS=" + password}
	node = p.start(im.entrypoint[0], im.cmd...)
	awaitReply(t, outside, "v", "-h", inside.Addr.String(), "-a", password, "get", "k")
	if got := redis(outside, "-h", inside.Addr.String(), "get", "k"); !strings.Contains(got, "NOAUTH") {
		t.Errorf("without the password: %q, want NOAUTH", got)
	}
	stop(t, node)
	if text := strings.Join(node.Lines(), "\n"); strings.Contains(text, "Only this container") {
		t.Errorf("the log calls the container unreachable despite LATERAL_BIND:\n%s", text)
	}

	p = newPod(t, inside, im, dist, outside.Addr.String()) // only /tmp is writable
	if err := packagetest.CopyFile("../../packaging/testdata/released.ccf", filepath.Join(p.root, "etc/lateral/cache.ccf"), 0o644); err != nil {
		t.Fatal(err)
	}
	p.mountSecret("jcs.auxiliary.LTCP.attributes.ClusterSecretFile=/run/secrets/lateral/cluster.secret\n", secret.New())
	p.start(im.entrypoint[0], im.cmd...).WaitLine("msg=started service=web", lab.MaxWait)
	p.retry("put", "SessionCache", "k", "v", "--service", "web")
	if got := redis(inside, "ping"); !strings.Contains(got, "refused") {
		t.Errorf("with files and no variable, the Redis port answers %q", got)
	}
}

const password = "0123456789abcdef"

// The two nodes of compose.yaml share their data, and keep it when all containers are stopped and restarted.
// With the witness's vote, either node keeps serving when the other node loses its network.
func TestCompose(t *testing.T) {
	t.Parallel()
	l, im := containerLab(t, 4), imageOf(t)
	dist := packagetest.Dist(t, "1.0.0")
	client, invite := l.Hosts[3], inviteCommand(t, "compose.yaml")
	dns := serveDNS(t, client, invite[3])
	invitation := newPod(t, client, im, dist, client.Addr.String()).exec(invite...)
	dotenv := map[string]string{"LATERAL_JOIN": invitation, "REDIS_PASSWORD": password}
	var pods []*pod
	for i, name := range []string{"lateral1", "lateral2", "witness"} {
		service, p := composeServices(t)[name], newPod(t, l.Hosts[i], im, dist, client.Addr.String())
		p.mountVolume()
		if slices.Contains(service.Networks["default"].Aliases, invite[3]) {
			dns.add(p.host.Addr)
		}
		for name, value := range service.Environment {
			p.env = append(p.env, name+"="+os.Expand(value, func(name string) string { return dotenv[strings.Split(name, ":")[0]] }))
		}
		pods = append(pods, p)
	}
	awaitHealth := func() {
		for _, p := range pods {
			p.exec("mesh", "--wait", "1m", "--nodes", "3")
			p.exec("ready", "--wait", "1m")
		}
	}
	up := func() (nodes []*lab.Proc) {
		for _, p := range pods {
			nodes = append(nodes, p.start(im.entrypoint[0], im.cmd...))
		}
		awaitHealth()
		return nodes
	}
	expect := func(p *pod, want string, command ...string) {
		t.Helper()
		awaitReply(t, client, want, append([]string{"-h", p.host.Addr.String(), "-a", password}, command...)...)
	}
	nodes := up()
	expect(pods[0], "OK", "set", "s", "anna")
	expect(pods[1], "anna", "get", "s")
	for _, node := range nodes {
		stop(t, node)
	}
	up()
	if status, want := pods[0].retry("status"), "It survives a network partition"; !strings.Contains(status, want) {
		t.Errorf("status = %s, want it to say %q", status, want)
	}
	for i, lost := range pods[:2] {
		lost.host.CableOut()
		expect(pods[1-i], "OK", "set", "writable", "yes")
		expect(pods[1-i], "anna", "get", "s")
		lost.host.CableIn()
		awaitHealth()
	}
}
