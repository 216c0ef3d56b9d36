// SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lateral/internal/app/web"
	"lateral/internal/testutil/lab"
)

// A Machine is a Host that runs systemd as process 1. Its disk is an in-memory overlay on the real
// machine's files, and survives PowerOff. The Host's commands run inside the machine, where Program
// is looked up in PATH. systemd manages the service, so use systemctl instead of Launch, Stop and
// Kill.
type Machine struct {
	*Host
	group   string // the machine's cgroup v2 directory, with one child group per boot
	boots   int
	journal strings.Builder // the service's log from earlier boots
}

// diskSize is the tmpfs mount option for the size of a Machine's disk. Only the used space takes
// memory.
const diskSize = "size=4g"

// bootScript sets the machine's hostname and /etc/hosts from its Host, and starts the enabled
// services. On the first boot it empties dpkg's database, because dpkg would otherwise read the
// file lists of all packages on the real machine.
const bootScript = `set -eu
[ "$(cat /etc/hostname)" = %[1]s ] || truncate -s 0 /var/lib/dpkg/status /var/lib/dpkg/triggers/File
hostname %[1]s
echo %[1]s >/etc/hostname
cat /run/hosts >/etc/hosts
systemctl start --no-block multi-user.target
touch /run/booted
exec sleep infinity
`

// NewMachine boots systemd on a host, with no Lateral package installed.
func NewMachine(h *Host) *Machine {
	h.T.Helper()
	for _, file := range []string{"/lib/systemd/systemd", "/usr/bin/dbus-daemon", "/usr/bin/dpkg"} {
		if _, err := os.Stat(file); err != nil {
			lab.Missing(h.T, "needs "+file+", which .ci/run install provides")
		}
	}
	m := &Machine{Host: h, group: lab.Cgroup(h.T).Name()}
	h.Write("boot", fmt.Sprintf(bootScript, h.Name))
	h.check(os.Mkdir(h.Path("layer"), 0o755))
	m.mountDisk(0, diskSize)
	m.PowerOn()
	return m
}

func (m *Machine) mountDisk(flags uintptr, size string) {
	m.T.Helper()
	var err error
	m.Do(func() { err = unix.Mount("tmpfs", m.Path("layer"), "tmpfs", flags, size) })
	m.check(err)
}

func (m *Machine) bootGroup() string { return filepath.Join(m.group, fmt.Sprint("boot", m.boots)) }

// PowerOn reconnects the machine to the network and boots it. It does not wait for the Lateral
// service.
func (m *Machine) PowerOn() {
	m.T.Helper()
	m.CableIn()
	m.boots++
	m.check(os.Mkdir(m.bootGroup(), 0o755))
	group, err := os.Open(m.bootGroup())
	m.check(err)
	defer group.Close()
	cmd := exec.Command("unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child", "--propagation", "private",
		"sh", filepath.Join(lab.Root(m.T), "packaging/testdata/boot.sh"), m.Dir, m.Path("boot"), "/etc/hosts")
	cmd.Env = append(os.Environ(), "SCRIPT_LIMIT=infinity")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd())}
	m.Proc, err = m.StartCmd(cmd)
	m.check(err)
	// systemd is the child of unshare. The boot script creates /run/booted when it has finished.
	lab.Eventually(m.T, lab.MaxWait, func() error {
		m.systemdPID = firstPID(fmt.Sprintf("/proc/%d/task/%[1]d/children", m.Proc.PID))
		_, err := os.Stat(m.File("/run/booted"))
		return err
	})
	m.HTTP = web.NewClient(m.service, m.File("/run/lateral/lateral.sock"))
	m.T.Cleanup(m.HTTP.Close)
}

// PowerOff simulates a power failure: it disconnects the machine before killing all its processes,
// so no peer sees a connection close. The machine stays disconnected until PowerOn.
func (m *Machine) PowerOff() {
	m.T.Helper()
	m.journal.WriteString(m.bootJournal())
	m.CableOut()
	m.check(os.WriteFile(m.bootGroup()+"/cgroup.kill", []byte("1"), 0))
	m.AwaitExit()
	m.systemdPID = 0
}

// EraseDisk replaces the disk of a powered-off machine with an empty one. The machine keeps its
// name and address.
func (m *Machine) EraseDisk() {
	m.T.Helper()
	var err error
	m.Do(func() { err = unix.Unmount(m.Path("layer"), unix.MNT_DETACH) })
	m.check(err)
	m.mountDisk(0, diskSize)
}

// FillDisk makes the disk full by shrinking it to the space in use. FreeDisk undoes that.
func (m *Machine) FillDisk() {
	m.T.Helper()
	// Retry, because tmpfs refuses the new size if a file has grown since it was measured.
	lab.Eventually(m.T, lab.MaxWait, func() (err error) {
		m.Do(func() {
			var disk unix.Statfs_t
			err = unix.Statfs(m.Path("layer"), &disk)
			if err == nil {
				err = unix.Mount("tmpfs", m.Path("layer"), "tmpfs", unix.MS_REMOUNT, fmt.Sprint("nr_blocks=", disk.Blocks-disk.Bfree))
			}
		})
		return err
	})
}

// FreeDisk restores the disk's original size.
func (m *Machine) FreeDisk() { m.mountDisk(unix.MS_REMOUNT, diskSize) }

// File translates a path inside the machine into a path that the test process can open. The result
// is valid until the machine is powered off.
func (m *Machine) File(path string) string { return fmt.Sprintf("/proc/%d/root%s", m.systemdPID, path) }

// Put copies a file from the real machine into m. It replaces the target by a rename, so a program
// that is running from the target is not affected.
func (m *Machine) Put(source, target string) {
	m.T.Helper()
	content, err := os.ReadFile(source)
	m.check(err)
	m.check(os.WriteFile(m.File(target+".new"), content, 0o755))
	m.check(os.Rename(m.File(target+".new"), m.File(target)))
}

// Install installs a .deb, or upgrades to it.
func (m *Machine) Install(deb string) {
	m.T.Helper()
	m.Put(deb, "/run/lateral.deb")
	m.Type("dpkg -i /run/lateral.deb && rm /run/lateral.deb")
}

// ServicePID returns the PID of lateral.service in the real machine's PID namespace, or 0 if the
// service is not running.
func (m *Machine) ServicePID() int {
	return firstPID(m.bootGroup() + "/system.slice/lateral.service/cgroup.procs")
}

// Journal returns the systemd journal of the lateral unit, across all boots.
func (m *Machine) Journal() string { return m.journal.String() + m.bootJournal() }

func (m *Machine) bootJournal() string {
	if m.systemdPID == 0 {
		return ""
	}
	text, _ := m.try(m.command("journalctl", "--unit", "lateral", "--no-pager", "--no-hostname", "--utc", "--output", "short-precise"))
	return text
}

var fullPressure = regexp.MustCompile(`full .*total=(\d+)`)

// Starved returns the total time for which the machine had runnable work but got no CPU. It returns
// 0 if the kernel does not report CPU pressure. Any goroutine may call it.
func (m *Machine) Starved() time.Duration {
	text, _ := os.ReadFile(m.group + "/cpu.pressure")
	match := fullPressure.FindSubmatch(text)
	if match == nil {
		return 0
	}
	microseconds, _ := strconv.ParseInt(string(match[1]), 10, 64) // digits only
	return time.Duration(microseconds) * time.Microsecond
}

// firstPID returns the first PID in a file that lists processes, or 0 if there is none.
func firstPID(file string) int {
	list, _ := os.ReadFile(file) // the file disappears with its process or cgroup
	pids := bytes.Fields(list)
	if len(pids) == 0 {
		return 0
	}
	pid, _ := strconv.Atoi(string(pids[0]))
	return pid
}

// commandInMachine returns a command that runs as root in the namespaces of the systemd with the
// given PID. The command times out after five minutes.
func commandInMachine(systemd int, name string, args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", append([]string{"--target", strconv.Itoa(systemd), "--all", "--root", "--wd", "--", "timeout", "5m", name}, args...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LC_ALL=C"}
	return cmd
}
